/** The manual's staging copy, and its refresh with production's data. */
import { expect, test } from 'bun:test'
import { Operator } from './operator.ts'
import { Section } from './section.ts'

const copy = new Section('topics/projects.md', 'A staging copy')
const refresh = new Section('topics/projects.md', "With production's data")

test("staging gets production's files, and neither its secrets nor its visitors", async () => {
  await using operator = await Operator.prepare()
  await operator.server.start()
  operator.work.write({
    'shop/app.yaml': `name: shop
functions:
  web:
    code: .
    volumes: [data]
${copy.block('stages:')}`,
    'shop/Procfile': 'web: node server.js\nrelease: echo "migrating $DATABASE:$API_KEY."',
    'shop/server.js': `require('http').createServer((_, to) => to.end()).listen(process.env.PORT)`,
    'shop/.env.staging': 'DATABASE=test',
  })
  const run = (script: string, options = {}) => operator.run(`cd shop\n${script}`, options)
  await run(`fnd deploy
    fnd secrets set shop DATABASE=live
    fnd secrets set shop/web API_KEY=live
    fnd exec shop/web -- touch data/order-7`)
  await run(copy.block('--stage staging'))

  const restored = await run(refresh.block('fnd restore'), { answer: 'shop-staging' })
  expect(restored).toContain('makes shop-staging/web public')
  for (const name of ['API_KEY', 'DATABASE'])
    expect(restored).toMatch(new RegExp(`^${name} +2`, 'm'))
  await run(refresh.command('secrets unset'))
  expect(await run(refresh.block('--prune'))).toContain('migrating test:.')

  expect(await run('fnd exec shop-staging/web -- ls data')).toContain('order-7')
  const headers = { host: 'staging.shop.example.com' }
  expect((await fetch(operator.server.url, { headers })).status).toBe(401)
}, 300_000)
