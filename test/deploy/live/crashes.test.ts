/** Earlier crashes do not count against a start that a command has asked for. */
import { expect, setDefaultTimeout, test } from 'bun:test'
import { join } from 'node:path'
import { until } from '../../until.ts'
import { openWorkspace } from '../in-process-workspace.ts'
import { page, site, visit } from './sites.ts'

setDefaultTimeout(120_000)
const { fnd, work } = await openWorkspace({ note: 'text' })
const mortal = site('web', "request.url === '/exit' ? process.exit(1) : response.end('one')")

async function stateOf(app: string): Promise<{ state: string; running: number }> {
  const headers = { authorization: `Bearer ${fnd.root}` }
  const response = await fetch(`${fnd.url}/fnd/v1/services`, { headers })
  const { items } = (await response.json()) as {
    items: { function: string; state: string; running: number }[]
  }
  return items.find(one => one.function === `${app}/web`) ?? { state: 'absent', running: 0 }
}

async function crashTwice(app: string): Promise<void> {
  await until(async () => {
    await fetch(`${fnd.url}/t/${app}/web/exit`, { method: 'POST' })
    return (await stateOf(app)).state === 'crashing'
  }, 'the service crashes')
  await until(async () => (await stateOf(app)).running === 1, 'the service runs again')
}

test('a rollback returns to a version that has crashed', async () => {
  work.write(mortal)
  await work.ok('deploy web --app back --memory 128')
  await crashTwice('back')
  work.write(page('web', 'two'))
  await work.ok('deploy web --app back')
  await work.ok('rollback back')
  expect(await visit(`${fnd.url}/t/back/web/`)).toBe('200 one')
  expect((await stateOf('back')).state).toBe('up')
})

test('a service starts anew after its volume has been restored or written to', async () => {
  work.write(mortal)
  await work.ok('deploy web --app stored --memory 128 --volume data')
  const { number } = await work.json('volumes snapshot stored/web')
  await crashTwice('stored')
  await work.ok(`volumes restore stored/web ${number} --yes`)
  expect((await stateOf('stored')).state).toBe('up')
  await crashTwice('stored')
  await work.ok(`volumes cp ${join(work.dir, 'note')} stored/web:data/note`)
  expect((await stateOf('stored')).state).toBe('up')
})
