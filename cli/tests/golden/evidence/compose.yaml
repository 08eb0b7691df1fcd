services:
  db: {command: /bare, volumes: [./bare:/bare:ro], init: true, environment: {MODE: server}}
  client: {command: /bare, volumes: [./bare:/bare:ro], init: true}
x-samestep: {clients: [client], duration: 3s, date: 2031-07-24}
