//! `netchan token`: makes a token.

use anyhow::Result;

use crate::args;
use crate::exit::Exit;
use crate::settings::tokens;
use crate::terminal::status::Status;
use crate::terminal::stdout::print;

pub(crate) fn run(args: &args::Token, status: Status) -> Result<Exit> {
    let token = tokens::make()?;
    let Some(file) = &args.file else { return print(&[token]) };
    let path = file.display();
    if tokens::add(&token, file)? {
        status.tell(format_args!(
            "added a token to {path}: a node with this file accepts it within two seconds, beside the tokens or the passphrase that were there"
        ));
    } else {
        status.say(format_args!("wrote a token to {path}"));
    }
    Ok(Exit::Done)
}
