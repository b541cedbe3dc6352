/** However a service is deployed, it ends with the same runtime, status and exit code. */
import { afterAll, beforeAll, expect, setDefaultTimeout, test } from 'bun:test'
import * as fc from 'fast-check'
import { Fnd } from '../e2e/fnd.ts'
import { seeded } from '../seed.ts'
import { behaviours, deployBothWays, expectedEnd, type Sample } from './runtime-samples.ts'
import { Workspace } from './workspace.ts'

setDefaultTimeout(600_000)
const fnd = new Fnd()
beforeAll(() => fnd.start())
afterAll(() => fnd[Symbol.asyncDispose]())

const samples: fc.Arbitrary<Sample> = fc.record({
  onBun: fc.constantFrom(...behaviours),
  onNode: fc.constantFrom(...behaviours),
  hasVolume: fc.boolean(),
  isUpdate: fc.boolean(),
  runtime: fc.constantFrom(undefined, undefined, undefined, 'embedded'),
})

test('a sample ends in the same way as a directory and in a project', async () => {
  const holds = fc.property(samples, async sample => {
    const end = expectedEnd(sample)
    expect(await deployBothWays(fnd, sample)).toEqual({ directory: end, project: end })
  })
  const examples: [Sample][] = [
    [{ onBun: 'errs', onNode: 'works' }],
    [{ onBun: 'errs', onNode: 'works', hasVolume: true }],
    [{ onBun: 'exits', onNode: 'works', hasVolume: true, isUpdate: true }],
    [{ onBun: 'exits', onNode: 'errs' }],
    [{ onBun: 'errs', onNode: 'exits', hasVolume: true }],
  ]
  await fc.assert(holds, { ...seeded(examples.length + 3), examples, endOnFailure: true })
})

test('a project keeps the Node that its deploy has chosen, even with --prune', async () => {
  using user = new Workspace(fnd, {
    'app.yaml': 'name: pruned\nfunctions: { web: { code: site, volumes: [data] } }',
    'site/Procfile': 'web: node a.js',
    'site/a.js': `require('http')
      .createServer((_, response) => response.writeHead(process.versions.bun ? 500 : 200).end('up'))
      .listen(process.env.PORT)`,
  })
  const { stderr } = await user.run('deploy --prune')
  expect(stderr.replace(/Node \S+,/, 'Node N,')).toContain(
    'service web runs on Node N, because it responds with 500 on the embedded runtime; ' +
      'set runtime: embedded to switch back\n',
  )
  expect(stderr).not.toContain('warning')
  expect(await user.ok('deploy --prune')).toContain('pruned: no changes')
  expect(await user.get('/t/pruned/web/')).toBe('up')
})
