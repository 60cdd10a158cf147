//! Chooses the member for a sender, which creates its channel if there is none. A bucket whose owner is being replaced may have it.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use netchan_proto::bucket::BucketRole;
use netchan_proto::wire::{MemberInfo, Reply, Request};
use netchan_proto::{ChannelName, LogId};

use super::questions::{Peer, ask_each};
use super::{ByName, Finder, Holding, LONGEST_PAUSE, Place};
use crate::client::chosen_log::{ChosenLog, ServedLog, address_taken};
use crate::driver::Runtime;
use crate::driver::waiting::within;
use crate::error::{Error, ErrorKind};
use crate::wake::lock;

/// The time that a sender waits for a bucket to have an owner. An upload of a frozen one can delay the takeover by 30 s.
const VACANCY_TIME: Duration = Duration::from_secs(45);
/// The time that a member gets to tell its role.
const ROLE_TIME: Duration = Duration::from_secs(2);

/// A member that has a bucket, or may have one.
struct Role {
    /// `None` if the token may not see it.
    bucket: Option<String>,
    /// `None` if it serves no channels now.
    holding: Option<Holding>,
}

impl<Rt: Runtime> Finder<Rt> {
    /// Chooses the log of another member now. Returns false if this machine has the channel, or no member does.
    ///
    /// # Errors
    /// The cluster or that member cannot be asked, or a bucket stays without an owner.
    pub(crate) async fn choose_member(self: &Arc<Self>) -> Result<bool, Error> {
        let (name, until) = (&self.wanted.name, self.runtime.now().plus(VACANCY_TIME));
        // For a moment of a takeover no member speaks for the bucket, so it counts as vacant until it is seen served.
        let mut awaited: Option<String> = None;
        let holding = loop {
            let missing = match self.first_place(self.runtime.now().plus(self.patience())).await {
                Ok(Some(Place::Member { addresses, .. })) => match self.ask(addresses).await {
                    Ok(holding) => break holding,
                    Err(error) => Err(error),
                },
                Ok(_) if self.runtime.has_here(name).await => return Ok(false),
                Ok(_) => Ok(false),
                Err(why) if why.is_final() && awaited.is_none() => return Err(why.to_error(name)),
                Err(why) => Err(why.to_error(name)),
            };
            let roles = self.roles().await;
            if let Some(found) = roles.iter().flat_map(|role| &role.holding).find(|it| it.log.is_some()) {
                break found.clone();
            }
            let is_served = |bucket: &String| {
                roles.iter().any(|it| it.holding.is_some() && it.bucket.as_ref() == Some(bucket))
            };
            let vacant =
                roles.iter().find(|it| it.holding.is_none() && !it.bucket.as_ref().is_some_and(is_served));
            awaited = vacant.and_then(|it| it.bucket.clone()).or(awaited).filter(|bucket| !is_served(bucket));
            if vacant.is_none() && awaited.is_none() {
                return missing;
            }
            if self.runtime.now() >= until {
                let text = match awaited {
                    Some(url) => {
                        format!("the channel may be in {url}, which no member of the cluster serves now")
                    }
                    None => {
                        "the channel may be on a member that serves none now; if it is new, create it first"
                            .into()
                    }
                };
                return Err(Error::new(ErrorKind::Unreachable, text).of(name));
            }
            self.runtime.pause(LONGEST_PAUSE).await;
        };
        if holding.place() == Place::Here {
            return Ok(false);
        }
        self.keep_to(&holding).map(|()| true)
    }

    /// A finder of another log on the member that [`choose_member`](Self::choose_member) has chosen.
    ///
    /// # Errors
    /// That member cannot be asked.
    pub(crate) async fn on_same_member(
        &self,
        name: ChannelName,
        chosen: &ChosenLog,
    ) -> Result<Arc<Finder<Rt>>, Error> {
        let place = lock(&self.state).place.clone().unwrap_or(Place::Here);
        let finder = Finder::new(&self.runtime, ByName::new(name), chosen);
        let holding = finder.ask(place.addresses()).await.map_err(|error| error.of(&self.wanted.name))?;
        if holding.place() != place {
            return Err(address_taken().of(&self.wanted.name));
        }
        finder.keep_to(&holding)?;
        Ok(finder)
    }

    fn keep_to(&self, holding: &Holding) -> Result<(), Error> {
        let served = ServedLog { node: holding.node, log: holding.log.unwrap_or(LogId::NONE) };
        self.chosen.set(served, &self.wanted.name)?;
        lock(&self.state).place = Some(holding.place());
        Ok(())
    }

    async fn roles(self: &Arc<Self>) -> Vec<Role> {
        let mut members = self.runtime.list_members(None, None).await.unwrap_or_default();
        members.retain(|member| member.state.is_running());
        let ask = |member: &MemberInfo| {
            let (finder, member) = (Arc::clone(self), member.clone());
            async move {
                let role = async { Ok::<_, io::Error>(finder.role(member).await) };
                within(&mut finder.runtime.runtime().timer(), ROLE_TIME, role).await.ok().flatten()
            }
        };
        ask_each(&members, ask, |_| false).await.into_iter().flatten().collect()
    }

    async fn role(&self, member: MemberInfo) -> Option<Role> {
        let bucket =
            match self.request(Peer::Member(&member.addresses), Request::Bucket).await.ok()?.1.as_deref() {
                Ok([Reply::Bucket(status)]) if status.role == BucketRole::Follower => {
                    return Some(Role { bucket: Some(status.url.clone()), holding: None });
                }
                Ok([Reply::Bucket(status)]) => Some(status.url.clone()),
                _ => None,
            };
        Some(Role { bucket, holding: self.ask(member.addresses).await.ok() })
    }
}
