//! A pattern's receiver whose node has been restored.

use netchan_node::ChannelPositions;
use netchan_proto::{Epoch, Position};

use super::*;

/// The position has an epoch of another copy of the log, so the node refuses it.
#[test]
fn a_channel_with_another_history_is_read_again_after_its_report() {
    on_device(|_| async {
        let node = builder().start().await.unwrap();
        let chat = fill(&node, &at_hub("chat/7"), 0..2).await;
        let info = chat.info().await.unwrap();
        let position = Position { log: info.id, epoch: Epoch(info.epoch.0 + 1), offset: info.next };
        let positions: ChannelPositions = [(info.name, position)].into_iter().collect();

        let chats = node.receiver_of(at_hub("chat/*")).resume(positions).report_deletions();
        let mut chats = chats.open().await.unwrap();
        assert_eq!(chats.recv().await.unwrap_err().kind(), ErrorKind::Deleted);
        let first = timeout(60 * SECOND, chats.recv()).await.expect("the channel is read again");
        assert_eq!(first.unwrap().unwrap().record.offset.0, 0);
    });
}
