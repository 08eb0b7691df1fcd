name: golden
services:
  db1: {command: [sh, -c, 'trap "exit 5" TERM; sleep 9999 & wait']}
  db2: {command: [sh, -c, 'trap "exit 7" TERM; sleep 9999 & wait']}
  client: {command: [sh, -c, 'sleep 3; test $SIZE != 8 || { echo the order is too large >&2; exit 1; }']}
x-samestep:
  clients: [client]
  duration: 3s
  date: 2031-07-24
  faults: {without: [clock]}
  vary: {SIZE: [1, 2, 3, 4, 5, 6, 7, 8]}
