/**
 * Runs small stacks under Docker Compose and under fnd. Each observation is the same under both, or
 * names the row of "Differences from Compose" that explains it. `npm run test:compose` runs this.
 */
import { afterAll, beforeAll, expect, setDefaultTimeout, test } from 'bun:test'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { Fnd } from '../../../e2e/fnd.ts'
import { Daemon } from '../../docker/daemon.ts'
import { makeServiceImage } from '../../docker/service-images.ts'
import { installCompose } from '../docker-compose.ts'
import { containerStacks } from './containers.ts'
import { lifeStacks } from './life.ts'
import { mountStacks } from './mounts.ts'
import { type Lab, Run } from './run.ts'

setDefaultTimeout(600_000)

const resources = new AsyncDisposableStack()
let lab: Lab

beforeAll(async () => {
  const daemon = resources.use(
    await Daemon.start({ bridge: true, settings: { dns: ['127.0.0.1'] } }),
  )
  await makeServiceImage(daemon.docker, 'httpd', 'box:1', ['CMD ["sh"]', 'ENV OF_IMAGE=image'], {
    '/www/index.html': 'hello',
    '/www/cgi-bin/note': '#!/bin/sh\necho $QUERY_STRING >> /tmp/notes; echo; echo',
    '/app/node_modules/dep': 'image',
  })
  const fnd = resources.use(
    await Fnd.start({ DOCKER_HOST: daemon.host, FND_NETWORK_POOL_SIZE: '0' }),
  )
  resources.defer(async () => void (await fnd.stop()))
  lab = { daemon, fnd, composeProgram: await installCompose() }
})
afterAll(() => resources.disposeAsync())

/** The first column of the table, without its links and backticks. */
function readSubjects(): string[] {
  const page = readFileSync(join(import.meta.dir, '../../../../docs/topics/compose.md'), 'utf8')
  const section = page.split('\n## ').find(one => one.startsWith('Differences from Compose')) ?? ''
  return (section.match(/(?<=^\| ).*?(?= \|)/gm) ?? []).map(cell =>
    cell.replace(/[[`]|\]\(.*?\)/g, ''),
  )
}

const stacks = Object.entries({ ...mountStacks, ...lifeStacks, ...containerStacks })
for (const [at, [title, play]] of stacks.entries()) {
  test(title, async () => {
    await using compose = new Run(lab, 'compose', `stack${at}`)
    await using fnd = new Run(lab, 'fnd', `stack${at}`)
    const results = await Promise.allSettled([play(compose), play(fnd)])
    const errors = results.flatMap(one => (one.status === 'rejected' ? one.reason : []))
    expect([...compose.mismatches, ...fnd.mismatches, ...errors]).toEqual([])
    for (const row of fnd.citedRows) expect(readSubjects()).toContain(row)
  })
}
