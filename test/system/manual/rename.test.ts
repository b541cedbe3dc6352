/** The manual's steps that move an app to another name. */
import { expect, test } from 'bun:test'
import { Operator } from './operator.ts'
import { Section } from './section.ts'

const steps = new Section('topics/projects.md', 'Renaming an app')

const projectNamed = (name: string) => ({
  'shop/app.yaml': `name: ${name}
redis: true
services:
  web:
    code: .
    start: node server.js
    host: shop.example.com
    volumes: [data]
    schedules: { nightly: { cron: '0 3 * * *', command: 'true' } }`,
  'shop/server.js': `require('http').createServer(async (request, response) => {
    if (request.method === 'POST') await Bun.redis.set('order', '7')
    const files = require('fs').readdirSync('data')
    response.end(JSON.stringify([files, process.env.API_KEY, await Bun.redis.get('order')]))
  }).listen(process.env.PORT)`,
})

test('a renamed app has the files, secrets, keys, schedule and domain of the old one', async () => {
  await using operator = await Operator.prepare()
  await operator.server.start()
  const run = (script: string) => operator.run(`cd shop\n${script}`)
  const visit = (method: string) =>
    fetch(operator.server.url, { method, headers: { host: 'shop.example.com' } })
  operator.work.write(projectNamed('shop'))
  await run(`fnd secrets set shop/web API_KEY=live
    fnd deploy
    fnd exec shop/web -- touch data/invoice`)
  expect((await visit('POST')).status).toBe(200)

  await run(steps.block('fnd restore'))
  operator.work.write(projectNamed('store'))
  await run(steps.block('apps rm').replace('--recursive', '--recursive --yes'))
  await run(`${steps.command('volumes rm')} shop/web --yes`)

  expect(await (await visit('GET')).json()).toEqual([['invoice'], 'live', '7'])
  expect(await run('fnd apps list')).not.toContain('shop ')
  expect(await run('fnd schedules list')).toMatch(/^store\/web +nightly/m)
}, 300_000)
