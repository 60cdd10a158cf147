//! Another user of the machine, who has no token and must get nothing from any kind of channel.

use super::nodes::valid_request;
use super::{Use, of};
use crate::table::operations;
use crate::world::{Outcome, World};

pub(super) const USES: &[Use] = &[of(&["serve"], "serve beside another user", keep_out)];

const COMMANDS: [&str; 6] = [
    "recv $AT/x --from earliest --no-follow",
    "get $AT/x ann",
    "send $AT/x -K ' ' <<<'ann 1'",
    "work $AT/x --no-follow -- true",
    "rm $AT/x --yes",
    "ls $AT",
];

fn keep_out(world: &mut World) -> Outcome {
    if !world.shell.can_change_user() {
        return Ok(());
    }
    let addresses = world.must("up && echo AT=$AT WEB=$WEB")?;
    let commands = COMMANDS.map(|command| format!("$netchan {command}"));
    let routes = operations().into_iter().filter(|it| it.path.ends_with("{channel}")).map(|operation| {
        let method =
            if operation.method == "HEAD" { "--head".to_owned() } else { format!("-X {}", operation.method) };
        let (path, body) = valid_request(&operation);
        format!("curl -qfsS --noproxy '*' -m 60 {method} \"http://$WEB{path}\" {body}")
    });
    for line in commands.into_iter().chain(routes) {
        let done = world.shell.run_as_stranger(&format!("{}; {line}", addresses.trim()));
        if !["serves only its own user", "error: 403"].iter().any(|why| done.stderr.contains(why)) {
            return world.wrong(format_args!("another user's `{line}` is not refused: {}", done.stderr));
        }
    }
    Ok(())
}
