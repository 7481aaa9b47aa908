#!/usr/bin/env bash
# Times whole hunts, with their trials. Prints a table row for each seed: the seed, the seconds, the CPU seconds of the
# whole machine, and the titles of the findings. The machine should be idle.
#
#   hunts.sh SQUALL "SEED..." [ARGUMENT OF THE HUNT]...
set -euo pipefail
[ $# -ge 2 ] || { sed -n '2,5s/^# \{0,1\}//p' "$0" >&2; exit 2; }
squall=$1 seeds=$2
shift 2

busy() { awk '/^cpu / { printf "%d", $2 + $3 + $4 + $7 + $8 }' /proc/stat; }

mkdir -p results
for seed in $seeds; do
    # A hunt learns from the earlier ones in its folder.
    results=$(mktemp -d "results/seed-$seed-XXXX")
    began=$(date +%s) ticks=$(busy)
    # The exit codes 1 and 2 are conclusions. After a higher one there is nothing to time.
    "$squall" hunt "$@" --seed "$seed" --results "$results" --json >"$results/hunt.json" || [ $? -le 2 ]
    printf '| %s | %d | %d | ' "$seed" $(($(date +%s) - began)) $((($(busy) - ticks + 50) / 100))
    python3 -c 'import json, sys; print("; ".join(it["title"] for it in json.load(sys.stdin)["findings"]), "|")' \
        <"$results/hunt.json"
done
