//! Each search in a [`World`] of scripted nodes, without a socket or a real clock.

mod census;
mod choice;
mod first;
mod listing;
mod moves;
mod search;
mod senders;
mod watch;
mod world;

use netchan_proto::wire::MemberState;
use netchan_proto::{CursorName, LogId};

use self::world::{Mood, World, address, id, log, name, remote};
use super::*;

fn locator(change: impl FnOnce(&mut ByName)) -> Locator {
    let mut wanted = ByName { if_missing: IfMissing::Fails, ..ByName::new(name()) };
    change(&mut wanted);
    Locator::new(wanted, &ChosenLog::default())
}

fn waiting() -> Locator {
    locator(|wanted| wanted.if_missing = IfMissing::Searches)
}

fn cursor() -> Option<CursorName> {
    CursorName::new("c").ok()
}

/// The number of the member at a place, or 0 for this machine.
fn number_of(place: &Place) -> u8 {
    place.addresses().first().map_or(0, |address| u8::try_from(address.port()).unwrap())
}

/// The client opens this log at the node to which it was led.
fn open(locator: &Locator, node: u8, log: LogId) {
    locator.chosen.set(ServedLog { node: id(node), log }, name()).unwrap();
}

impl World {
    fn way(&mut self, locator: &mut Locator) -> Result<Way, crate::machine::DisconnectReason> {
        let mut connect = Connect::default();
        self.run(|cx| connect.poll(cx, locator))
    }

    /// Where the next connection leads, or the error, which begins with `final` if the client ends with it.
    fn connect(&mut self, locator: &mut Locator) -> Result<u8, String> {
        let describe = |why: crate::machine::DisconnectReason| {
            format!("{}{why}", if why.is_final() { "final: " } else { "" })
        };
        self.way(locator).map(|way| number_of(&way.place)).map_err(describe)
    }
}

#[track_caller]
fn assert_fails<T: std::fmt::Debug>(result: Result<T, String>, is_final: bool, words: &str) {
    let text = result.unwrap_err();
    assert!(text.contains(words) && text.starts_with("final") == is_final, "{text}");
}
