# The functions of the crossing test's scripts.
export NETCHAN_DATA_DIR=$PWD/data NETCHAN_CONFIG=$PWD/config.toml NETCHAN_LISTEN=none TZ=UTC
# A loopback address of its own lets a node keep its ports over restarts, beside other tests.
HOST=127.$((1 + $$ / 65536 % 200)).$(($$ / 256 % 256)).$(($$ % 256))
AT=$HOST:14747 WEB=$HOST:14437 OPTIONS= NODE=
# The option that a sender needs for a channel with partitions.
SPLIT=

# A command that hangs ends with 124. In the background, use `command netchan`, whose process is $!.
netchan() { timeout --foreground 60 netchan "$@"; }

# soon TEST...: waits until it succeeds, for at most $PATIENCE seconds.
soon() {
  local end=$((SECONDS + ${PATIENCE:-40})) tries=0
  until "$@" 2>/dev/null; do
    [ $SECONDS -lt $end ] || { echo "this never happened: $*" >&2; return 124; }
    sleep 0.0$((++tries < 9 ? tries : 9))
  done
}

# up [OPTION...]: starts the node, unless it runs. $UNDER is a program that runs it.
up() {
  [ -z "$NODE" ] || return 0
  rm -f node.log
  command ${UNDER:-} netchan serve --listen $AT --http $WEB $OPTIONS "$@" >/dev/null 2>node.log &
  NODE=$!
  soon grep -q serving node.log || { cat node.log >&2; return 124; }
}

# down [SIGNAL]: ends the node, if it runs.
down() {
  local node=$NODE
  NODE=
  [ -z "$node" ] || { kill -"${1:-TERM}" "$node"; wait "$node" || [ "${1:-}" = KILL ]; }
}

# Kills all that runs in the background.
end_jobs() {
  kill -KILL $(jobs -p) 2>/dev/null
  wait
  NODE=
}

# http METHOD PATH [OPTION...]: prints the body. A status of 4xx ends with 1, like a command that refuses, and one of 5xx with 50.
http() {
  local status how=(-X "$1")
  [ "$1" != HEAD ] || how=(--head)
  : >body
  status=$(curl -qsS --noproxy '*' -m 60 "${how[@]}" -D headers -o body -w '%{http_code}' "http://$WEB$2" "${@:3}") || return 51
  case $status in
    2*) cat body ;;
    4*) echo "$status $(<body)" >&2; return 1 ;;
    *) echo "$status $(<body)" >&2; return 50 ;;
  esac
}

# header NAME: its value in the last response.
header() { sed -n "s/^$1: \(.*\)\r/\1/p" headers; }

# all CHANNEL [OPTION...]: prints its records.
all() { netchan recv "$@" --from earliest --no-follow --json; }

# is CHANNEL FILTER: tests what `info` says.
is() { netchan info "$1" --json | jq -e "$2" >/dev/null; }

# is_cleaned CHANNEL OFFSET: tests whether a map begins there or later, and is too small for any further cleaning.
is_cleaned() {
  local live
  is "$1" ".first >= $2" || return
  live=$(netchan recv "$1" --current --each-key --no-follow | wc -c) || return
  is "$1" ".bytes <= 2 * ($live + 4 * 1024 * 1024)"
}

# has FILE COUNT: tests whether it has so many lines.
has() { [ "$(wc -l <"$1")" -ge "$2" ]; }

# Starts a NATS server at $NATS with the empty stream S.
nats_up() {
  local stream='{"name":"S","subjects":["s"]}'
  NATS=nats://$HOST:14222/s
  rm -rf nats nats.log
  echo 'max_payload: 8MB' >nats.conf
  nats-server --addr $HOST --port 14222 --jetstream --store_dir nats --config nats.conf 2>nats.log &
  NATS_SERVER=$!
  soon grep -q 'Server is ready' nats.log
  {
    printf 'CONNECT {}\r\nSUB reply 1\r\nPUB $JS.API.STREAM.CREATE.S reply %d\r\n%s\r\n' ${#stream} "$stream" >&3
    grep -qm1 '"created"' <&3
  } 3<>/dev/tcp/$HOST/14222
}

# proxy_up SEED: starts a proxy that cuts connections, at $CUT_AT and $CUT_WEB.
proxy_up() {
  CUT_AT=$HOST:14748 CUT_WEB=$HOST:14439
  rm -f proxy.log
  python3 "${BASH_SOURCE%/*}/proxy.py" $HOST "$1" 14748:14747 14439:14437 >proxy.log 2>&1 &
  PROXY=$!
  soon grep -q ready proxy.log
}

# web_worker GROUP: does the jobs of x over HTTP and through the proxy, until the file `stop` exists.
web_worker() {
  local post=(curl -qsf --noproxy '*' -m 60)
  local answer='{receipt} + if .payload == "" then {action: "done"} elif .key == "bad" then {action: "reject"} else {action: "done", result: {payload: (.payload | gsub(" +$"; ""))}} end'
  until [ -e stop ]; do
    "${post[@]}" -X POST "$CUT_WEB/v1/jobs/x?group=$1&max=2&wait=1&lease=1&attempts=0" |
      jq "{answers: [.jobs[] | $answer]}" | "${post[@]}" --json @- "$CUT_WEB/v1/answers/x"
  done
}

# on_small_disk: moves the data directory to the volume `small`.
on_small_disk() {
  down && mkdir small && mount -t tmpfs -o size=128m tmpfs small && mv data small && ln -s small/data data && up
}

fill() { ! cat /dev/zero >small/filler; }

on_usual_disk() {
  down && rm data && mv small/data . && umount small && rmdir small && up
}
