/** A stand-in for a database, which serves the history of its starts and orderly stops. */
export const notingServer = `#!/bin/sh
mkdir -p /data
trap 'sleep 2; echo stopped >> /data/history; exit' TERM
echo started >> /data/history
httpd -f -p 80 -h /data &
wait`

/** It expects that script as the command of the image `server:1`. */
export const notingProject = `name: shop
functions:
  db: { image: 'server:1', pull: never, port: 80, volumes: [/data], min_instances: 1 }
  cache: { image: 'server:1', pull: never, tcp: [80] }
`
