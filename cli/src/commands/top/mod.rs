//! `netchan top`: watches a node on a terminal.
//!
//! | module | job |
//! |---|---|
//! | [`sample`], [`poll`] | the state of a node at one time, and the requests that get it |
//! | [`model`] | the state of the program, changed by samples and keys; does no I/O |
//! | [`draw`], [`text`] | draw the model on a screen of any size; format numbers and names |
//! | [`keys`] | the meaning of the keys |
//! | [`screen`] | sets up the terminal, and restores it at the end |
//! | [`once`] | `--once`: one sample as text or JSON |

use std::io::{self, IsTerminal};
use std::pin::Pin;
use std::time::Duration;

use anyhow::{Result, bail};
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{Instant, sleep_until};

use self::draw::Theme;
use self::model::{Action, Model, Outcome};
use self::poll::{Failed, Poller};
use self::sample::Sample;
use self::screen::Screen;
use crate::args;
use crate::exit::Exit;
use crate::stop::Stop;
use crate::terminal::status;

mod draw;
#[cfg(test)]
mod fixture;
mod keys;
mod model;
mod once;
mod poll;
mod sample;
mod screen;
mod text;

/// How often the screen is drawn at least, so that "3 s ago" stays right.
const TICK: Duration = Duration::from_secs(1);
/// The shortest time between a failed request and the next one.
const RETRY: Duration = Duration::from_millis(500);

pub(crate) async fn run(args: args::Top) -> Result<Exit> {
    if args.once {
        return once::run(&args).await;
    }
    if !io::stdout().is_terminal() {
        bail!("stdout is not a terminal: use `netchan top --once` for text, and add --json for JSON");
    }
    if std::env::var_os("TERM").is_none_or(|term| term == "dumb") {
        bail!("this terminal cannot show a full screen (TERM is dumb or not set): use `netchan top --once`");
    }
    let poller = Poller::new(&args).await?;
    let model = Model::new(poller.place().to_owned(), args.interval);
    live(model, &poller, Theme { has_colour: status::has_colour() }).await
}

type Polling<'a> = Pin<Box<dyn Future<Output = Result<Sample, Failed>> + 'a>>;

/// Waits for the running poll; forever if there is none.
async fn answer(polling: &mut Option<Polling<'_>>) -> Result<Sample, Failed> {
    match polling {
        Some(polling) => polling.as_mut().await,
        None => std::future::pending().await,
    }
}

/// Polls the node, handles keys and draws, until the user quits.
async fn live(mut model: Model, poller: &Poller, theme: Theme) -> Result<Exit> {
    let mut stop = Stop::listen()?;
    let (mut hang_up, mut go_on) =
        (signal(SignalKind::hangup())?, signal(SignalKind::from_raw(screen::CONTINUES))?);
    let _muted = status::mute();
    let mut screen = Screen::open()?;
    let mut keys = screen::keys();
    let mut polling: Option<Polling<'_>> = Some(Box::pin(poller.poll(model.interval)));
    let mut due = Instant::now();
    loop {
        model.tick(poller.now());
        screen.draw(|buf| draw::draw(&mut model, buf, theme))?;
        let outcome = tokio::select! {
            answer = answer(&mut polling) => {
                polling = None;
                match answer {
                    Ok(sample) if !model.is_paused => model.update(&sample),
                    Ok(_) => {}
                    Err(failed) if failed.is_final && model.node.is_none() => return Err(failed.error),
                    Err(failed) => {
                        model.failed(failed.error.to_string(), poller.now());
                        due = due.max(Instant::now() + RETRY);
                    }
                }
                Outcome::Continue
            }
            () = sleep_until(due), if polling.is_none() && !model.is_paused => {
                due = Instant::now() + model.interval;
                polling = Some(Box::pin(poller.poll(model.interval)));
                Outcome::Continue
            }
            () = tokio::time::sleep(TICK) => Outcome::Continue,
            event = keys.recv() => match event {
                Some(screen::Event::Key(key)) => match keys::action(key, model.is_filtering) {
                    Some(action @ (Action::Faster | Action::Slower)) => {
                        due = Instant::now();
                        model.act(action)
                    }
                    Some(action) => model.act(action),
                    None => Outcome::Continue,
                },
                Some(screen::Event::Resized) => Outcome::Continue,
                // The terminal was closed.
                None => return Ok(Exit::Terminated),
            },
            exit = stop.wait() => return Ok(exit),
            _ = hang_up.recv() => return Ok(Exit::Terminated),
            _ = go_on.recv() => {
                screen.resume()?;
                Outcome::Continue
            }
        };
        match outcome {
            Outcome::Continue => {}
            Outcome::Quit => return Ok(Exit::Done),
            Outcome::Interrupt => return Ok(Exit::Interrupted),
            Outcome::Suspend => screen.suspend()?,
            Outcome::Redraw => screen.resume()?,
        }
    }
}
