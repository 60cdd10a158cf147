# For the scripts beside it: $hosts network namespaces on one bridge, at 10.78.0.1 and so on, which end with the script.
[ -n "${NETCHAN-}" ] || cargo build --release --quiet -p netchan-cli
program=${NETCHAN:-$PWD/target/release/netchan}
dir=$(mktemp -d)
export NETCHAN_CONFIG=none NETCHAN_TOKEN=secret

end() {
  # shellcheck disable=SC2046
  kill $(jobs -p) 2>/dev/null || true
  wait 2>/dev/null || true
  for host in $(seq $hosts); do ip netns del "netchan$host" 2>/dev/null || true; done
  ip netns del netchan-hub 2>/dev/null || true
  rm -rf "$dir"
}
trap end EXIT

ip netns add netchan-hub
ip -n netchan-hub link add bridge type bridge
ip -n netchan-hub link set bridge up
for host in $(seq $hosts); do
  ip netns add "netchan$host"
  ip link add "eth$host" netns "netchan$host" type veth peer name "port$host" netns netchan-hub
  ip -n netchan-hub link set "port$host" master bridge up
  ip -n "netchan$host" address add "10.78.0.$host/24" dev "eth$host"
  ip -n "netchan$host" link set "eth$host" up
  ip -n "netchan$host" link set lo up
done

on() { local host=$1; shift; ip netns exec "netchan$host" env NETCHAN_DATA_DIR="$dir/$host" "$@"; }

# Drops what arrives at a host and matches.
drop() {
  local host=$1; shift
  on "$host" nft add table inet faults
  on "$host" nft add chain inet faults input '{ type filter hook input priority 0; }'
  on "$host" nft add rule inet faults input "$@" drop
}

# Starts the program on a host. No shell stands between it and the signal that ends it.
background() {
  local host=$1; shift
  ip netns exec "netchan$host" env NETCHAN_DATA_DIR="$dir/$host" "$program" "$@" 2>>"$dir/log" &
}
