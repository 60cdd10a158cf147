//! A data directory and an export behind FUSE, which passes on neither locks nor sockets nor `syncfs`, like the shared folder of a container.

use crate::disks::with_mounts;
use crate::program::{TestDir, is_missing};

/// `share NAME` mounts `disk` there. `serve DIR` starts a node, whose process is `$NODE` and whose address is `$AT`.
const TOOLS: &str = r#"
    trap 'kill $NODE $MOUNTS 2>/dev/null' EXIT
    mkdir disk
    share() {
        mkdir $1; $TRACE bindfs -f --no-allow-other disk $1 & MOUNTS="$MOUNTS $!"
        until mountpoint -q $1; do kill -0 $! || exit 9; sleep 0.1; done
    }
    serve() {
        "$NC" serve --data-dir $1 --listen 127.0.0.1:0 2>said & NODE=$!
        until grep -q serving said; do sleep 0.1; done
        AT=$(awk '/serving/ { print $NF }' said)
    }
    all() { "$NC" recv x --data-dir $1 --from earliest --no-follow | xargs; }
"#;

/// The lines that the script prints.
fn run(script: &str) -> Option<Vec<String>> {
    if std::fs::File::options().write(true).open("/dev/fuse").is_err() {
        netchan_suite::skip("FUSE");
        return None;
    }
    let script = format!("{TOOLS}{script}");
    (!is_missing("bindfs")).then(|| with_mounts(&TestDir::new(), &script))?.map(|it| it.success().lines())
}

// NC-DSK-137
#[test]
fn a_writer_on_the_other_side_of_a_share_ends_serve_and_no_acknowledged_record_is_lost() {
    for (first, second) in [("a", "disk"), ("disk", "a")] {
        let script = format!(
            r#"share a; serve {first}/data
               echo one | "$NC" send $AT/x && echo two | "$NC" send x --data-dir {second}/data
               echo three | "$NC" send $AT/x --wait 1s || echo refused
               wait $NODE; echo $?; tail -1 said | grep -c 'another program has opened'; all disk/data"#
        );
        run(&script)
            .inspect(|lines| assert_eq!(*lines, ["refused", "1", "1", "one two"], "serve on {first}"));
    }
}

#[test]
fn commands_that_only_read_leave_a_writer_on_another_mount_alone() {
    let script = r#"share a; share b; serve a/data
        echo one | "$NC" send $AT/x
        "$NC" ls --data-dir b/data | grep -c '^x'; "$NC" info x --data-dir b/data >/dev/null; all b/data
        "$NC" cursor ls --data-dir b/data >/dev/null
        echo two | "$NC" send $AT/x --wait 1s; all a/data"#;
    run(script).inspect(|lines| assert_eq!(*lines, ["1", "one", "one two"]));
}

#[test]
fn an_export_to_fuse_syncs_each_file() {
    let script = r#"TRACE="strace -f -y -o calls -e trace=fsync,fdatasync"; share a
        seq 20 | "$NC" send x
        "$NC" recv x --from earliest --no-follow --output a/records/ --files --position at
        umount a; wait; grep -c 'sync(.*disk/records/' calls"#;
    if !is_missing("strace") {
        run(script).inspect(|lines| assert_eq!(*lines, ["20"]));
    }
}

#[test]
fn an_export_to_overlayfs_syncs_each_file() {
    let script = r#"mkdir m && mount -t tmpfs tmpfs m && mkdir m/lower m/upper m/work merged || exit 77
        mount -t overlay -o lowerdir=m/lower,upperdir=m/upper,workdir=m/work overlay merged || exit 77
        seq 20 | "$NC" send x
        strace -f -y -o calls -e trace=fsync,fdatasync \
            "$NC" recv x --from earliest --no-follow --output merged/records/ --files --position at
        grep -c 'sync(.*merged/records/' calls"#;
    if !is_missing("strace") {
        with_mounts(&TestDir::new(), script)
            .map(|it| it.success().lines())
            .inspect(|lines| assert_eq!(*lines, ["20"]));
    }
}
