/**
 * Follows the README from a Compose file to HTTPS, and then the page of that example. One machine
 * with systemd is both the reader's laptop and the server.
 */
import { afterAll, beforeAll, expect, test } from 'bun:test'
import { join } from 'node:path'
import { binary } from '../../e2e/fnd.ts'
import { examplesOf } from '../../e2e/project.ts'
import { until } from '../../until.ts'
import { Section } from '../manual/section.ts'
import { ShellBlocks } from '../shell-blocks.ts'
import { runSteps, storyMs } from '../story.ts'
import { replaceLetsEncrypt } from './lets-encrypt.ts'
import { firstBootMs, Machine } from './machine.ts'

const root = join(import.meta.dir, '../../..')
const readme = new Section('../README.md', 'An app with a database, on your server')
const example = new ShellBlocks(['examples/notes/README.md'])

/** The laptop has its own home. Its curl waits for a certificate, as the reader is told to. */
const laptop = `
  export HOME=/root/laptop FND_CA_FILE=/root/root.pem CURL_HOME=/root
  scp() { cp "$1" /root; }
  ssh() (shift; unset FND_CA_FILE; HOME=/root; cd; "$@")
  curl() { command curl -sf --retry 60 --retry-delay 1 --retry-all-errors "$@"; }
  cd`

let machine: Machine
const runOnLaptop = (script: string): Promise<string> => machine.run(`${laptop}\n${script}`)

beforeAll(async () => {
  machine = await Machine.boot('node1', { hasDockerDisk: true })
  await machine.run('systemctl start docker; mkdir -p laptop/dist')
  await machine.put(binary, 'laptop/dist/fnd')
  await machine.run('tar -x -C laptop', await Bun.$`tar -c -C ${root} examples/notes`.blob())
  await machine.importImage('bun', 'oven/bun:1')
  await machine.importImage('postgres', 'postgres:17')
  await replaceLetsEncrypt(machine, ['fn.example.com', 'notes.example.com'])
}, firstBootMs)

afterAll(() => machine?.[Symbol.asyncDispose](), 180_000)

const commandsOf = (transcript: string): string[] => transcript.match(/(?<=^\$ ).*/gm) ?? []

/** Runs the commands of a transcript, which must print its other lines in that order. */
async function replay(transcript: string): Promise<void> {
  const shown = transcript.split('\n').filter(line => !/^(\$ |…$)/.test(line))
  const output = await runOnLaptop(commandsOf(transcript).join('\n'))
  const found = output.split('\n').filter(line => shown.includes(line))
  expect(found, output).toEqual(shown)
}

async function installAndLogIn(): Promise<void> {
  await runOnLaptop(readme.block('service install'))
  const hasCertificate = async () =>
    (await machine.attempt('curl -f https://fn.example.com/readyz')).code === 0
  await until(hasCertificate, 'the server has its certificate', 120_000)
  await replay(readme.block('fnd login'))
}

async function deployStack(): Promise<void> {
  const file = await Bun.file(join(root, 'examples/notes/compose.yaml')).text()
  expect(examplesOf('README.md').get('compose.yaml')).toBe(file)
  const transcript = readme.block('fnd deploy')
  const commands = example.take('Deploy it').trim().split('\n')
  expect(commandsOf(transcript)).toEqual(['cd examples/notes', ...commands])
  await replay(transcript)
}

async function queryAndChangeStack(): Promise<void> {
  const follow = (heading: string) => runOnLaptop(`cd examples/notes\n${example.take(heading)}`)
  const database = () => machine.run('docker ps -q --filter volume=/var/lib/postgresql/data')
  const before = await database()
  expect(before).toMatch(/^\w+$/)
  expect(await follow('Query the database')).toContain('1 | Buy tea')
  expect(await follow('Change it')).toEndWith('[{"id":1,"text":"Buy tea"}]')
  expect(await runOnLaptop('fnd logs notes/web')).toContain('ready for notes')
  expect(await database()).toBe(before)
  expect(example.remaining).toEqual([])
}

test(
  'a Compose stack with PostgreSQL is served over HTTPS, with the output that the README shows',
  async () => {
    await runSteps([installAndLogIn, deployStack, queryAndChangeStack])
  },
  storyMs,
)
