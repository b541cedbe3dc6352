/** The manual's steps that delete an app, and then its data. */
import { expect, test } from 'bun:test'
import { Operator } from './operator.ts'
import { Section } from './section.ts'

const steps = new Section('topics/services.md', 'Deleting an app')

test("a deleted app's files stay until its volume is removed", async () => {
  await using operator = await Operator.prepare()
  await operator.server.start()
  operator.work.write({
    'db/Procfile': 'web: node server.js',
    'db/server.js': `require('http').createServer((_, out) => out.end()).listen(process.env.PORT)`,
  })
  const deploy = 'fnd deploy db --app shop --name db --volume data'
  const listFiles = () => operator.run(`${deploy} > /dev/null 2>&1; fnd exec shop/db -- ls data`)
  await operator.run(`${deploy}\nfnd exec shop/db -- touch data/invoice`)

  await operator.run(steps.command('apps rm'), { answer: 'shop' })
  expect(await operator.run('fnd apps list')).not.toContain('shop ')
  expect(await listFiles()).toContain('invoice')

  await operator.run(`${steps.command('apps rm')} --yes\n${steps.command('volumes rm shop')} --yes`)
  expect(await listFiles()).not.toContain('invoice')
}, 300_000)
