/** The manual's procedures for backups, a lost majority and damaged files. */
import { Database } from 'bun:sqlite'
import { afterAll, beforeAll, expect, test } from 'bun:test'
import { readFileSync, writeFileSync } from 'node:fs'
import type { Fnd } from '../../e2e/fnd.ts'
import { enqueue, stateOf } from '../../e2e/queued.ts'
import { flip } from '../../store/damage/flip.ts'
import { until } from '../../until.ts'
import { runSteps, storyMs } from '../story.ts'
import { createNode, Operator, startWith } from './operator.ts'
import { Section } from './section.ts'
import { Shop } from './shop.ts'

const operator = await Operator.prepare()
const shop = new Shop(operator)

beforeAll(async () => {
  await operator.startCluster()
  await shop.deploy()
}, 300_000)
afterAll(() => operator[Symbol.asyncDispose]())

const [n1, n2, n3] = operator.nodes
const backups = (heading: string) => new Section('topics/backups.md', heading)
const recovery = (heading: string) => new Section('topics/recovery.md', heading)
const dirOf = (node: Fnd) => ({ '<dir>': node.dataDir })

async function backUp(): Promise<void> {
  await operator.run('rm -f fnd.backup')
  await operator.run(backups('Making a backup').command('fnd.backup'))
  await operator.run(backups('Checking a backup').block('--check'))
}

/** Turns the operator and the client to a spare machine for a while. */
async function onSpareNode(steps: (spare: Fnd) => Promise<void>): Promise<void> {
  await using spare = await createNode('spare')
  operator.server = spare
  try {
    await steps(spare)
  } finally {
    operator.server = n1
  }
}

async function restoreAndCheck(words: string, commands: readonly string[] = []): Promise<void> {
  await onSpareNode(async spare => {
    await operator.run(backups('Restoring everything').command(words, dirOf(spare)))
    await startWith(spare, backups('Restoring everything').command('fnd --data', dirOf(spare)))
    for (const command of commands) await operator.run(command)
    await shop.check()
  })
}

/** A backup from a node that is not the home is restored. */
async function restoreBackup(): Promise<void> {
  await operator.run('fnd volumes move shop/web n3')
  await shop.write()
  await backUp()
  await restoreAndCheck('restore fnd.backup')
}

/** After a compromise, a backup is restored and its keys are rotated. */
async function restoreAfterCompromise(): Promise<void> {
  const steps = new Section('../SECURITY.md', 'After a compromise')
  await backUp()
  await restoreAndCheck('restore fnd.backup', [
    steps.command('admin-token'),
    steps.command('secrets-key'),
  ])
}

/** An encrypted backup is restored. */
async function restoreEncryptedBackup(): Promise<void> {
  try {
    await operator.run("gpg --batch --passphrase '' --quick-generate-key ops future-default")
    await operator.run(backups('Making a backup').command('gpg'))
    await restoreAndCheck('gpg')
  } finally {
    await operator.run('gpgconf --kill gpg-agent')
  }
}

/** A drill runs no queued call until it is resumed. */
async function runDrill(): Promise<void> {
  const drill = backups('A restore drill')
  await backUp()
  await onSpareNode(async spare => {
    await operator.run(drill.block('restore', { './drill': spare.dataDir }))
    await spare.start()
    await operator.run('fnd calls resume shop/payment')
    await shop.read('rows')
    for (const call of shop.expected.calls) {
      expect((await stateOf(spare, call)).state).toBe('waiting')
    }
    await operator.run(drill.command('calls resume'))
    await shop.check()
  })
  await shop.check()
}

/** A backup without the home is incomplete, and restores the last snapshot. */
async function restoreIncompleteBackup(): Promise<void> {
  await operator.snapshot()
  await n3.stop('SIGKILL')
  await operator.run('rm -f fnd.backup')
  await operator.run(backups('Making a backup').command('fnd.backup'), { exitCode: 8 })
  await n3.start()
  await operator.run('mv fnd.backup.incomplete fnd.backup')
  await operator.run(backups('Checking a backup').block('--check'), { exitCode: 8 })
  await restoreAndCheck('restore fnd.backup')
  await shop.check()
}

/** A home that has lost its Redis file gets the keys from a peer. */
async function loseRedisFile(): Promise<void> {
  await n3.stop()
  await operator.run(`rm ${n3.dataDir}/store/redis.mdb`)
  await n3.start()
  await shop.check()
}

/** Overwrites every page of a stopped node's file that contains the word. */
function destroyPages(node: Fnd, file: string, word: string): void {
  const pageBytes = 4096
  const path = `${node.dataDir}/store/${file}`
  const bytes = readFileSync(path)
  expect(bytes.includes(word), `${file} contains ${word}`).toBe(true)
  for (let at = bytes.indexOf(word); at >= 0; at = bytes.indexOf(word)) {
    const start = at - (at % pageBytes)
    bytes.fill(0xff, start, start + pageBytes)
  }
  writeFileSync(path, bytes)
}

/** A home with destroyed pages gets its rows from a peer. */
async function repairPagesFromPeer(): Promise<void> {
  await n3.stop()
  destroyPages(n3, 'state.db', 'payment')
  destroyPages(n3, 'queue.mdb', 'order ')
  destroyPages(n3, 'redis.mdb', 'order:')
  await n3.start()
  await shop.check()
}

/** Code that is damaged on all nodes is deployed again, and its calls have waited. */
async function redeployDamagedCode(): Promise<void> {
  await Promise.all(operator.nodes.map(node => node.stop()))
  for (const { dataDir } of operator.nodes)
    await operator.run(`grep -rl invalid ${dataDir}/bundles | xargs sed -i s/invalid/inva1id/`)
  await Promise.all(operator.nodes.map(node => node.start()))
  await operator.waitForVoters()
  await operator.run('fnd calls resume shop/payment')
  const call = async () => (await fetch(shop.url('payment'))).text()
  await until(async () => (await call()).includes('bundle-damaged'), 'the damage is found')
  await operator.run('fnd deploy payment.ts --app shop')
  await shop.check()
}

/** A damaged CA is copied from another member. */
async function copyCa(): Promise<void> {
  await n3.stop()
  await operator.run(`echo damaged > ${n3.dataDir}/cluster/ca.key`)
  await expect(n3.start()).rejects.toThrow('ca.key')
  const values = { '<machine>:<its dir>': n1.dataDir, ...dirOf(n3) }
  await operator.run(recovery('Key files').block('rsync', values))
  await n3.start()
  await shop.check()
}

/** A lost majority is recovered, with the rows that only the home has. */
async function recoverLostMajority(): Promise<void> {
  const steps = recovery('When a majority is lost')
  // After a linearizable read, n1 has every acknowledged entry and can be the chosen node.
  await n1.api('GET', '/v2/apps')
  await Promise.all([n1.stop('SIGKILL'), n2.stop('SIGKILL')])
  operator.server = n3
  await shop.add('rows')
  await n3.stop()
  operator.server = n1

  const recover = (node: Fnd) => steps.command('recover --data', dirOf(node))
  expect(await operator.run(`! ${recover(n3)}`, { answer: 'no' })).toContain('shop/web')
  const declined = await operator.run(`! ${recover(n1)}`, { answer: 'no' })
  await operator.run(steps.command('cp -a', dirOf(n1)))
  const id = /volumes\/([\w-]+)/.exec(declined)?.[1] ?? ''
  const values = { '<machine>:<its dir>': n3.dataDir, '<id>': id, ...dirOf(n1) }
  await operator.run(steps.command('rsync', values))
  await operator.run(recover(n1), { answer: 'recover' })
  await n1.start()
  for (const node of [n2, n3]) await operator.joinAgain(node)
  await operator.waitForVoters()
  await shop.check()
}

/** A secrets key that all nodes have lost is replaced. */
async function replaceSecretsKey(): Promise<void> {
  const keyFiles = recovery('Key files')
  await Promise.all(operator.nodes.map(node => node.stop()))
  await operator.run(keyFiles.command('openssl', dirOf(n1)))
  for (const node of [n2, n3]) await operator.run(`cp ${n1.dataDir}/secrets.key ${node.dataDir}`)
  await Promise.all(operator.nodes.map(node => node.start()))
  await operator.waitForVoters()
  await operator.run(keyFiles.command('redis rotate'))
  await shop.check()
}

// From here on, n1 is a single node.
/** The guide replaces a data directory with the newest complete backup. */
async function restoreNewestBackup(): Promise<void> {
  await operator.run('mkdir nightly; fnd backup nightly/1.backup')
  await shop.write()
  await operator.run('fnd backup nightly/2.backup; touch nightly/3.backup.incomplete')
  await Promise.all(operator.nodes.map(node => node.stop('SIGKILL')))
  const paths = { '/var/lib/fnd': n1.dataDir, '/var/backups/fnd': 'nightly' }
  const block = new Section('guide/operations.md', 'Backups').block('fnd restore', paths)
  // service/production-page.test.ts runs this block with systemd.
  await operator.run(`sudo() { "$@"; }; systemctl() { :; }\n${block}`)
  await n1.start()
  await shop.check()
}

/** A secrets key is restored from a backup. */
async function restoreSecretsKey(): Promise<void> {
  await backUp()
  await shop.write()
  await n1.stop()
  await operator.run(`rm ${n1.dataDir}/secrets.key`)
  await operator.run(recovery('Key files').block('tar ', dirOf(n1)))
  await n1.start()
  await shop.check()
}

/** A single node replaces its lost secrets key and CA. */
async function replaceKeysOfSingleNode(): Promise<void> {
  await n1.stop()
  await operator.run(`cd ${n1.dataDir}; rm secrets.key cluster/ca.key cluster/ca.crt`)
  await n1.start()
  await operator.run(recovery('Key files').command('redis rotate'))
  await shop.check()
}

async function recoverRows(): Promise<string> {
  const recover = recovery('Damaged rows').command('fnd recover', dirOf(n1))
  const output = await operator.run(recover, { answer: 'recover' })
  await n1.start()
  return output
}

/** A single node drops a damaged function, call and key, and keeps the rest. */
async function dropDamagedRows(): Promise<void> {
  const mark = 'to-be-damaged'
  await operator.run(`redis-cli -u "$(fnd redis url shop)" set mark ${mark}`)
  await operator.run(`fnd config set shop/web MARK=${mark}`)
  await enqueue(shop.url('payment'), mark)
  await n1.stop()
  for (const file of ['state.db', 'queue.mdb', 'redis.mdb']) flip(n1.dataDir, file, mark)
  expect(await recoverRows()).toContain('function shop/web')
  await operator.run('fnd deploy web --app shop --name web --volume data')
  await shop.check()
}

/** The files of a volume whose row is damaged are copied into a new one. */
async function replaceDamagedVolume(): Promise<void> {
  await n1.stop()
  {
    using db = new Database(`${n1.dataDir}/store/state.db`)
    db.run("UPDATE volumes SET record = '{'")
  }
  await recoverRows()
  expect(await shop.read('rows')).toEqual([])
  await operator.rescueFilesLeftOn(n1)
  await shop.check()
}

/** A single node drops a destroyed page of Redis keys, and keeps the rest. */
async function dropDestroyedPage(): Promise<void> {
  await operator.run(new Section('topics/redis.md', 'Export').command('redis export'))
  await n1.stop()
  destroyPages(n1, 'redis.mdb', 'order:')
  await expect(n1.start()).rejects.toThrow('fnd recover')
  expect(await recoverRows()).toContain('Redis')
  const suffix = recovery('Damaged rows').command(/^\.damaged/)
  await operator.run(`rm ${n1.dataDir}/store/redis.mdb${suffix}`)
  await operator.run('fnd redis import shop shop.resp --replace')
  await shop.check()
}

test(
  'an app keeps its writes through restores, recoveries and repairs',
  async () => {
    await runSteps(
      [
        restoreBackup,
        restoreAfterCompromise,
        restoreEncryptedBackup,
        runDrill,
        restoreIncompleteBackup,
        loseRedisFile,
        repairPagesFromPeer,
        redeployDamagedCode,
        copyCa,
        recoverLostMajority,
        replaceSecretsKey,
        restoreNewestBackup,
        restoreSecretsKey,
        replaceKeysOfSingleNode,
        dropDamagedRows,
        replaceDamagedVolume,
        dropDestroyedPage,
      ],
      { beforeEach: () => shop.write() },
    )
  },
  storyMs,
)
