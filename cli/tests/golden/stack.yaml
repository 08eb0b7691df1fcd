name: golden
services:
  client:
    command: sh -c 'exit 7'
x-samestep:
  clients: [client]
