//! Schedules with cursors. A dropped commit may still have moved the cursor, and the next commit replaces it.

use netchan_node::api::prelude::{CursorInfo, Start};

use super::async_runtime::AsyncRuntime;
use super::channel::{Schedule, is_record};
use super::dropping::Outcome;

fn stands(cursors: &[CursorInfo]) -> Option<u64> {
    let cursor = cursors.iter().find(|info| info.key.cursor.as_str() == "cut")?;
    Some(cursor.position.only()?.offset.0)
}

impl<A: AsyncRuntime> Schedule<'_, A> {
    pub(crate) async fn by_cursor(&mut self) {
        if self.sent.is_empty() {
            return;
        }
        self.sender.flush().await.unwrap();
        let (node, counts, target) = (&self.fixture.pair.client, self.fixture.counts, &self.target);
        let builder = node.receiver(target).from(Start::Earliest).follow(false).cursor("cut");
        let mut receiver = A::future(builder.open()).await.unwrap();
        let most = self.rng.usize(1..=self.sent.len());
        let mut least = 0;
        for count in 0..most {
            is_record(&receiver.recv().await.unwrap().unwrap(), count, &self.sent);
            if count + 1 < most && self.rng.u8(..4) > 0 {
                continue;
            }
            let (position, when) =
                (receiver.position().unwrap(), super::dropping::DropAfter::random(&mut self.rng));
            let committed = match self.rng.bool() {
                true => counts.cut("Receiver::commit", when, receiver.commit(position)).await,
                false => counts.cut("Receiver::commit_received", when, receiver.commit_received()).await,
            };
            match committed {
                Outcome::Ready(committed) => {
                    committed.unwrap();
                    least = count + 1;
                }
                Outcome::Dropped { .. } => {}
            }
        }
        let when = super::dropping::DropAfter::random(&mut self.rng);
        let cursors = counts.cut("Node::cursors", when, A::future(node.cursors(target))).await;
        if let Some(cursors) = cursors.ready() {
            let stands = stands(&cursors.unwrap()).unwrap();
            assert!((least as u64..=most as u64).contains(&stands), "{least} {stands} {most}");
        }
        let position = receiver.position().unwrap();
        receiver.commit(position).await.unwrap();
        let all = A::future(node.cursors(target)).await.unwrap();
        assert_eq!(stands(&all), Some(most as u64));

        let when = super::dropping::DropAfter::random(&mut self.rng);
        let set = A::future(node.set_cursor(target, "cut", Start::Earliest, false));
        let set = counts.cut("Node::set_cursor", when, set).await;
        let all = A::future(node.cursors(target)).await.unwrap();
        let is_set = stands(&all) == Some(0);
        assert!(is_set || stands(&all) == Some(most as u64));
        assert!(is_set || set.ready().is_none());
        let when = super::dropping::DropAfter::random(&mut self.rng);
        let deleted = A::future(node.delete_cursor(target, "cut"));
        let deleted = counts.cut("Node::delete_cursor", when, deleted).await;
        if deleted.ready().is_none() {
            // It may already have been deleted.
            let _ = A::future(node.delete_cursor(target, "cut")).await;
        }
        assert_eq!(A::future(node.cursors(target)).await.unwrap(), []);
    }
}
