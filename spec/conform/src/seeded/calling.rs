//! The server for `call`. Each job has to be stored once, and each call has to get its own result.

use super::model::{CHANNEL, Model, World, ensure_next, shown, text, unexpected};
use super::network::StreamId;
use crate::value::Item;

#[derive(Default)]
pub(super) struct Calling {
    given: Vec<String>,
    /// The headers of the stored jobs, which identify their calls (NC-WRK-055).
    stored: Vec<Vec<u8>>,
    answered: usize,
    stream: Option<StreamId>,
}

impl Calling {
    pub(super) fn boxed(_: &'static str, _: &mut World<'_>) -> Box<dyn Model> {
        Box::new(Calling::default())
    }

    fn on_call(&mut self, id: StreamId, call: &Item, world: &mut World<'_>) -> Result<(), String> {
        let (headers, payload) = (call.bytes("headers")?, text(call, "payload")?);
        let from = if call.name == "CallAgain" { call.number("time")? as usize } else { self.stored.len() };
        let found = (from..self.stored.len()).find(|offset| self.stored[*offset] == headers);
        let offset = found.unwrap_or(self.stored.len());
        if found.is_none() {
            ensure_next(&self.given, offset, &payload)?;
            self.stored.push(headers.to_vec());
        }
        let answer = Item::new("Answer").with("number", call.number("number")?);
        world.network.send_message(id, answer.with("payload", &*self.given[offset].to_ascii_uppercase()))
    }
}

impl Model for Calling {
    fn arguments(&self) -> Vec<&'static str> {
        vec![CHANNEL]
    }

    fn feed(&mut self, world: &mut World<'_>) {
        let payloads = world.payloads(1);
        world.lines.extend(payloads.clone());
        self.given.extend(payloads);
    }

    fn finish(&mut self, world: &mut World<'_>) {
        self.feed(world);
    }

    fn on_item(&mut self, id: StreamId, item: &Item, world: &mut World<'_>) -> Result<bool, String> {
        match item.name {
            // A caller creates its channel in this way.
            "PUBLISH_OPEN" => world.network.send(id, Item::new("PUBLISH_OPENED")),
            "CALL" if Some(id) > self.stream => {
                let end = self.stored.len() as u64;
                self.stream = Some(id);
                world
                    .network
                    .send(id, Item::new("OPENED").with("epoch", 1).with("next", end).with("start", end));
                world.network.send_message(id, Item::new("Workers").with("number", 1).with("time", end))?;
            }
            "StoredCall" | "CallAgain" if Some(id) == self.stream => self.on_call(id, item, world)?,
            _ => return Ok(false),
        }
        Ok(true)
    }

    fn advance(&mut self, world: &mut World<'_>) -> Result<(), String> {
        if let Some(id) = self.stream {
            world.grant(id);
        }
        Ok(())
    }

    fn on_line(&mut self, words: &[&str]) -> Result<(), String> {
        let (["answer", result], Some(job)) = (words, self.given.get(self.answered)) else {
            return Err(unexpected(words));
        };
        ensure!(
            *result == job.to_ascii_uppercase(),
            "wrong: {} got the result {}",
            shown(job),
            shown(result)
        );
        self.answered += 1;
        Ok(())
    }

    fn missing(&self) -> Option<String> {
        self.given.get(self.answered).map(|job| format!("the result of {}", shown(job)))
    }
}
