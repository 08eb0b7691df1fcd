services:
  client: {command: /bare, volumes: [./bare:/bare:ro, /data], init: true, security_opt: [seccomp=unconfined]}
x-samestep: {clients: [client], faults: none, duration: 1s, date: 2031-07-24}
