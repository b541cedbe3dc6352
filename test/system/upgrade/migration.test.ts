/** Every way by which an app of the last release comes back gives it its migrated settings. */
import { expect, test } from 'bun:test'
import { join } from 'node:path'
import { allowHostSetting } from '../../../src/model/network/host-access.ts'
import { respondsWith, Workspace } from '../../deploy/workspace.ts'
import { binary, Fnd } from '../../e2e/fnd.ts'
import { binaryOf, lastRelease } from './releases.ts'

const env = { FND_SPARE_WORKERS: '0', FND_ALLOW_HOST: '' }

async function allowedHostOf(fnd: Fnd, name: string): Promise<unknown> {
  const { items } = await fnd.api('GET', `/v2/apps?name=${name}`)
  expect(items).toHaveLength(1)
  return items[0].annotations?.[allowHostSetting]
}

function projectOf(word: string) {
  return {
    'app.yaml': `name: shop\nconfig: { WORD: ${word} }\nfunctions: { pay: { code: pay.js } }`,
    'pay.js': respondsWith(word),
  }
}

test('an upgrade, a rollback, a restore and a recovery leave old apps migrated', async () => {
  await using fnd = new Fnd(env)
  await fnd.start(await binaryOf(lastRelease))
  using work = new Workspace(fnd)
  for (const word of ['one', 'two']) {
    work.write(projectOf(word))
    await work.ok('deploy')
  }
  const backup = join(fnd.dir, 'old.backup')
  await work.ok(`backup ${backup}`)
  const [before] = (await fnd.api('GET', '/v2/apps')).items
  await fnd.stop()
  await using recovered = new Fnd(env)
  await Bun.$`mkdir -p ${recovered.dataDir} && cp -a ${fnd.dataDir}/. ${recovered.dataDir}`

  await fnd.start()
  await fnd.api('POST', '/v2/apps', { name: 'new' })
  expect(await allowedHostOf(fnd, 'new')).toBeUndefined()
  expect(await fnd.api('GET', `/v2/apps/${before.id}`)).toMatchObject({
    annotations: { [allowHostSetting]: 'all' },
    updated_at: before.updated_at,
  })
  await work.ok('rollback shop')
  expect([await work.get('/t/shop/pay'), await allowedHostOf(fnd, 'shop')]).toEqual(['one', 'all'])
  await work.ok(`restore ${backup} --app shop --as copy`)
  expect(await allowedHostOf(fnd, 'copy')).toBe('all')

  await using restored = new Fnd(env)
  await Bun.$`${binary} restore ${backup} --data ${restored.dataDir}`.quiet()
  await Bun.$`${binary} recover --data ${recovered.dataDir} --yes`.quiet()
  for (const node of [restored, recovered]) {
    await node.start()
    expect(await allowedHostOf(node, 'shop')).toBe('all')
  }
}, 300_000)
