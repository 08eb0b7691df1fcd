#!/usr/bin/env bash
# Usage: repeat.sh TEST [ARGUMENT..]
#
# Repeats a test as load while faults act, and ignores its result. After the faults, the test must pass within two minutes of pauses.
# Many tests skip themselves if they cannot connect, so a skip is no pass.
skip='skipped[=: ]+[1-9]|[1-9][0-9]* (tests )?(skipped|pending|aborted)|--- SKIP'
# Clock faults move bash's SECONDS, but not the uptime.
uptime_seconds() { local now; read -r now _ </proc/uptime; echo "${now%.*}"; }
end=$(($(uptime_seconds) + SAMESTEP_FAULT_SECONDS))
while (($(uptime_seconds) < end)); do timeout -k 1 5 "$@" >/dev/null 2>&1; sleep 1; done
for pause in 1 2 4 8 15 30 60 0; do output=$(timeout -k 1 20 "$@" 2>&1) && ! grep -qiE "$skip" <<<"$output" && exit 0; sleep $pause; done
echo "$output"; exit 1
