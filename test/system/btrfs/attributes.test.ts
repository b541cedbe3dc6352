/** A subvolume inherits neither the attributes of its directory nor its quota. */
import { expect, test } from 'bun:test'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { $ } from 'bun'
import { btrfsChecks } from '../../../src/status/btrfs-checks.ts'
import { makeSubvolume } from '../../../src/volumes/disk/btrfs.ts'
import { LocalCluster } from '../../cluster-e2e/local-cluster.ts'
import { Workspace } from '../../deploy/workspace.ts'
import { until } from '../../until.ts'
import { Ledger, ledgerFiles } from '../../volumes/ledger.ts'
import { LoopDisk } from './loop-disk.ts'

async function attributesOf(path: string): Promise<string> {
  const [flags] = (await $`lsattr -d ${path}`.text()).split(' ')
  const property = await $`btrfs property get -t inode ${path} compression`.text()
  return `${flags?.replaceAll('-', '')} ${property}`.trim()
}

test.each([
  ['chattr +C .', 'C'],
  ['chattr +C volumes', 'C'],
  ['chattr +m .', 'm'],
  ['chattr +c .', 'c compression=zlib'],
  ['btrfs property set . compression zstd', 'c compression=zstd'],
  ['chattr +c .; chattr +C volumes', 'C'],
  ['true', ''],
])('after "%s", the files of a subvolume have "%s"', async (script, expected) => {
  using disk = new LoopDisk('btrfs', 256)
  // A subvolume does inherit the compression of the subvolume around it.
  const dataDir = join(disk.dir, 'data')
  const volumesDir = join(dataDir, 'volumes')
  mkdirSync(join(volumesDir, 'scratch'), { recursive: true })
  await $`sh -ec ${script}`.cwd(dataDir)
  const dir = join(volumesDir, 'scratch/new')
  makeSubvolume(dir, volumesDir)
  writeFileSync(join(dir, 'file'), 'text')
  expect(await attributesOf(join(dir, 'file'))).toBe(expected)
})

test('the doctor names the limited quota groups that the data directory may be in', async () => {
  using disk = new LoopDisk('btrfs', 256)
  const dataDir = join(disk.dir, 'data')
  const groupsAfter = async (script: string): Promise<string | undefined> => {
    await $`sh -ec ${script}`.cwd(disk.dir).quiet()
    return btrfsChecks(dataDir)[0]?.note.match(/group (.*),/)?.[1]
  }
  expect(await groupsAfter('btrfs subvolume create data')).toBeUndefined()
  expect(await groupsAfter('btrfs quota enable .; btrfs qgroup limit 90M .')).toBeUndefined()
  expect(await groupsAfter('btrfs qgroup limit -e 90M data')).toBe('0/256')
  expect(await groupsAfter('btrfs qgroup limit -e none data')).toBeUndefined()
  expect(await groupsAfter('btrfs qgroup create 1/7 .; btrfs qgroup limit 90M 1/7 .')).toBe('1/7')
})

test('an older volume is reported, and gets +C from a restore or a move', async () => {
  using disk = new LoopDisk('btrfs', 3072)
  await using cluster = await LocalCluster.prepare(2)
  for (const [at, node] of cluster.nodes.entries()) {
    await $`mkdir ${disk.dir}/${at} && ln -s ${disk.dir}/${at} ${node.dataDir}`
    await node.start()
  }
  const fnd = cluster.node(0)
  using user = new Workspace(fnd, ledgerFiles)
  const ledger = new Ledger()
  const untilAllFilesHaveC = (at: number) =>
    until(
      async () => {
        const find = 'find volumes -path "*/files/*" -type f -exec lsattr -l {} +'
        const text = await $`sh -c ${find}`.cwd(`${disk.dir}/${at}`).nothrow().text()
        return text !== '' && !/^(?!.*No_COW)./m.test(text)
      },
      `the files on node ${at + 1} have no copy-on-write`,
    )
  const doctor = async (): Promise<string> => JSON.stringify(await fnd.api('GET', '/fnd/v1/doctor'))

  await user.ok('deploy . --app shop --name web --volume data')
  const [{ node_id: home }] = (await fnd.api('GET', '/fnd/v1/volumes')).items
  if (home !== 1) await user.ok('volumes move shop/web 1')
  await ledger.write(fnd)
  expect(await doctor()).not.toContain('Btrfs')
  await $`chattr +C ${disk.dir}/0 ${disk.dir}/1`
  expect(await doctor()).toContain('chattr +C does not apply to these volumes: shop/web')

  const { number } = await fnd.api('POST', '/fnd/v1/volumes/shop/web/snapshots')
  await user.ok(`volumes restore shop/web ${number} --yes`)
  await untilAllFilesHaveC(0)
  expect(await doctor()).not.toContain('Btrfs')
  await user.ok('volumes move shop/web 2')
  await untilAllFilesHaveC(1)
  await ledger.check(fnd)

  await $`btrfs quota enable ${disk.dir} && btrfs qgroup limit 2G ${disk.dir}`
  expect(await doctor()).toContain('do not count against the limit of the quota group 0/5')
}, 300_000)
