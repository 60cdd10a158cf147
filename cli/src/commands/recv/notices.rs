//! Says at the start where the records may be fewer than the command line suggests.

use std::time::Duration;

use netchan::{Filter, LogInfo, Node, Offset, Pattern};
use regex::Regex;
use tokio::time::timeout;

use crate::args::{self, time};
use crate::terminal::status::Status;

/// How long to wait for the node. Receiving says why it does not answer.
const ANSWER_TIME: Duration = Duration::from_secs(1);

/// `value > 30` is valid, but compares the whole payload.
pub(super) fn mention_value(args: &args::Recv, status: Status) {
    let text = args.filter.as_ref().map(Filter::text).filter(|text| text.contains("value"));
    let compares = |text| Regex::new(r"(^|[\s(])value\s*[<>=!]=?\s*-?\d").is_ok_and(|it| it.is_match(text));
    if text.is_some_and(compares) {
        status.tell(
            "`value` in the filter is the whole payload; for the field of a JSON record, write json.value",
        );
    }
}

/// Names the channels whose records from the time of `--since` may have been deleted. A gap cannot tell that: a deleted record has no time.
pub(super) async fn mention_deleted(node: &Node, args: &args::Recv, status: Status) {
    let Some(since) = args.start.since.filter(|_| args.via.is_none() && !status.is_quiet()) else { return };
    let channels = async {
        match Pattern::is_meant(&args.target) {
            true => node.channels(&args.target).await,
            false => node.info(&args.target).await.map(|info| vec![info]),
        }
    };
    let Ok(Ok(channels)) = timeout(ANSWER_TIME, channels).await else { return };
    let since = since.at(time::now());
    let mut cut = channels.iter().filter(|info| info.first > Offset::ZERO && info.first_time > since);
    let Some(LogInfo { name, first_time, .. }) = cut.next() else { return };
    let others = match cut.count() {
        0 => String::new(),
        count => format!(" (and so in {count} more of the channels)"),
    };
    status.tell(format_args!(
        "{name} begins at {}, after the time of --since: its earlier records were deleted{others}",
        time::rfc3339(*first_time)
    ));
}
