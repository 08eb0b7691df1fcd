services:
  db: {command: /bare, volumes: [./bare:/bare:ro], init: true, environment: {MODE: server}}
x-samestep: {duration: 1s, date: 2031-07-24}
