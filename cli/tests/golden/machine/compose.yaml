services:
  client: {command: /bare, volumes: [./bare:/bare:ro], init: true}
x-samestep: {clients: [client], ready: setup_complete, duration: 3s, date: 2031-07-24, faults: {without: [clock, disk]}}
