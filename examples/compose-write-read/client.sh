#!/usr/bin/env bash
# Usage: client.sh WRITE READ
#
# Checks that a service keeps each write that it has confirmed. WRITE is a shell command that stores $VALUE under $KEY,
# and exits with 0 only if the service confirms that. READ prints a text that contains the value of $KEY.
set -u
write_command=${1:?give a command that writes} read_command=${2:?give a command that reads}
count=0
confirmed=()

# Arguments: a command, and a key. Sets `answer`. READ gets no value, so it cannot pass by printing its request.
request() {
  answer=$(KEY=$2 timeout -k 1 "${TIMEOUT:-2}" sh -c "$1" 2>&1) && return
  local code=$?
  answer=${answer:-no output, and the exit code $code}
  return 1
}

# A write that fails may still have its effect. So each has a new key.
write_next() {
  count=$((count + 1))
  VALUE=value${count}end request "$write_command" $count && confirmed+=("$count")
}

is_stored() {
  request "$read_command" "$1" && [[ $answer = *"value${1}end"* ]]
}

# Arguments: a message, and a command. Tries that for about a minute, and then fails with the last answer.
require() {
  for pause in 1 2 4 8 16 32 0; do
    "${@:2}" && return
    sleep $pause
  done
  answer=${answer//[$'\r\n']/ }
  echo "$1; the last answer was \"${answer:0:200}\"" >&2
  exit 1
}

# Clock faults move bash's SECONDS, but not the uptime.
uptime_seconds() { local now; read -r now _ </proc/uptime; echo "${now%.*}"; }
end=$(($(uptime_seconds) + SAMESTEP_FAULT_SECONDS))
while (($(uptime_seconds) <= end)); do
  write_next || echo "write $count is not confirmed: $answer"
  sleep "${PAUSE:-0.25}"
done
require "no write is confirmed after the faults" write_next
for key in "${confirmed[@]}"; do
  require "write $key was confirmed, and cannot be read" is_stored "$key"
done
echo "all ${#confirmed[@]} confirmed writes are there"
