#!/usr/bin/env bash
# Measures a durable counter beside that of Restate: 64 callers over HTTP, on 10,000 keys, in three alternating rounds.
# Both sync each commit, Umbel to SQLite. Needs Linux, Node.js 22, curl and wrk.
# COUNTER may name the built benchmark `counter`.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)

if [ "${1:-}" != --isolated ]; then
    COUNTER=${COUNTER:-$(cargo bench -p umbel-cluster-durable --bench counter --no-run --message-format json \
        | sed -n 's/.*"executable":"\([^"]*counter-[^"]*\)".*/\1/p')}
    work=$(mktemp -d)
    trap 'rm -rf "$work"' EXIT
    cd "$work"
    npm install --silent --ignore-scripts --prefix . @restatedev/restate-server@1.8.1 @restatedev/restate-sdk@1.17.2
    # Restate calls GitHub at its start. In a network of its own it reaches nothing, and its default ports are free.
    COUNTER=$COUNTER unshare --user --map-root-user --net "$here/run.sh" --isolated
    exit
fi

# Prints the first line of a file, as soon as it has one.
first() { timeout 60 sh -c "until grep -m 1 . $1; do sleep 0.1; done"; }

ip link set lo up
trap 'kill $(jobs -p) 2>/dev/null; wait' EXIT
"$COUNTER" sqlite:counter.db >umbel.log &
NODE_PATH=node_modules RESTATE_LOGGING=ERROR node "$here/counter.cjs" >service.log &
RESTATE_DISABLE_TELEMETRY=true node_modules/@restatedev/restate-server-*/bin/restate-server --base-dir data \
    --listen-mode tcp --bind-ip 127.0.0.1 >restate.log 2>&1 &
umbel=$(first umbel.log) service=$(first service.log) restate=http://127.0.0.1:8080
curl --silent --fail --noproxy '*' --retry 30 --retry-delay 1 --retry-all-errors --output /dev/null \
    --json "{\"uri\": \"$service\"}" http://127.0.0.1:9070/deployments
echo 'request = function() return wrk.format("POST", "/counter/" .. math.random(10000) .. "/add", nil, "") end' >add.lua

for round in warm-up 1 2 3; do
    for peer in umbel restate; do
        printf '%-8s %-8s' "$round" "$peer"
        wrk --threads 1 --connections 64 --duration 8s --timeout 8s --latency --script add.lua "${!peer}" \
            | awk '/ 50%| 99%|Requests\/sec|Non-2xx|Socket errors/ { printf "%s", "  " $0 } END { print "" }' | tr -s ' '
    done
done
