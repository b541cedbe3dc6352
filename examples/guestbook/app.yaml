# A web app with a worker, a nightly command and SQLite. The Procfile names its processes.
name: guestbook

services:
  web:
    code: .
    # This directory outlasts deploys. All processes of the service see the same files in it.
    volumes: [data]
    health_path: /healthz
    schedules:
      cleanup:
        cron: '0 3 * * *'
        zone: Europe/Berlin
        command: bun cleanup.js
