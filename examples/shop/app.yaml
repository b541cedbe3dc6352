# A project with three functions. README.md beside this file shows how to deploy and call them.
name: shop
config:
  CURRENCY: EUR

functions:
  # Serves every path below /t/shop/products.
  products:
    code: products.ts
    triggers:
      - source: /products/*
        methods: [GET]

  # Callers get 202 at once. fnd queues the call, and retries it if it fails.
  order:
    code: order.ts
    async: true
    attempts: 5
    triggers:
      - source: /products/:id/orders
        methods: [POST]

  # Has only a schedule, and so no trigger.
  report:
    code: report.ts
    timeout: 120
    schedules:
      nightly: { cron: "0 3 * * *", zone: Europe/Berlin }

# `fnd deploy --stage test` deploys a copy as the app shop-test.
stages:
  test:
    config:
      CURRENCY: XTS
