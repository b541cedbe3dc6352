import { expect, test } from 'bun:test'
import { deployAs, expectedEnd, type Sample } from '../../deploy/runtime-samples.ts'
import { Workspace } from '../../deploy/workspace.ts'
import { Fnd } from '../../e2e/fnd.ts'
import { allReleases, binaryOf, releaseOf } from './releases.ts'

test.each([...allReleases])(
  'this client deploys to a server of $commit',
  async release => {
    await using fnd = new Fnd({ FND_HOT_START_TIMEOUT_MSECS: '60000' })
    await fnd.start(await binaryOf(release))
    using work = new Workspace(fnd, {
      'a.js': "export default () => 'one'",
      'shop/app.yaml': 'name: shop\nfunctions: { b: { code: b.js } }',
      'shop/b.js': "export default () => 'b'",
    })
    await work.ok('deploy a.js')
    expect(await work.get('/t/default/a')).toBe('one')
    work.write({ 'a.js': "export default () => 'two'" })
    await work.ok('deploy a.js --path moved')
    expect(await work.get('/t/default/moved')).toBe('two')
    expect(await work.fails('deploy shop/b.js --path moved')).toContain('already uses this path')
    if (release.commit === 'ae7da61') {
      expect(await work.fails('deploy shop')).toContain('too old for projects')
    } else {
      await work.ok('deploy shop')
      expect(await work.get('/t/shop/b')).toBe('b')
      work.write({ 'shop/b.js': "throw new Error('broken')\nexport default () => 'b'" })
      expect(await work.fails('deploy shop')).toContain('function b does not start')
    }
  },
  600_000,
)

test('this client switches to Node itself for a server that does not', async () => {
  await using fnd = new Fnd({ FND_HOT_START_TIMEOUT_MSECS: '60000' })
  await fnd.start(await binaryOf(releaseOf('b939a12')))
  const cases: ['directory' | 'project', Sample][] = [
    ['directory', { onBun: 'errs', onNode: 'works' }],
    ['directory', { onBun: 'errs', onNode: 'exits' }],
    ['directory', { onBun: 'exits', onNode: 'exits' }],
    ['project', { onBun: 'exits', onNode: 'errs' }],
    ['project', { onBun: 'errs', onNode: 'works', hasVolume: true }],
    ['directory', { onBun: 'errs', onNode: 'errs', hasVolume: true }],
    ['directory', { onBun: 'exits', onNode: 'works', hasVolume: true }],
    ['directory', { onBun: 'exits', onNode: 'works', hasVolume: true, isUpdate: true }],
    ['project', { onBun: 'exits', onNode: 'exits', hasVolume: true, isUpdate: true }],
  ]
  for (const [way, sample] of cases)
    expect(await deployAs(fnd, way, sample), JSON.stringify(sample)).toEqual(expectedEnd(sample))
}, 600_000)
