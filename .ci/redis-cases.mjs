/**
 * Runs the single-server cases of resp-compatibility's cts.json against a node.
 * `node .ci/redis-cases.mjs CASES BINARY`
 */
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, openSync, readFileSync, rmSync } from 'node:fs'
import { connect } from 'node:net'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { isDeepStrictEqual } from 'node:util'

const [casesPath, binary] = process.argv.slice(2).map(path => resolve(path))

/** Geo and functions. */
const unsupported = /^(geo|function |fcall)/i

const escapes = { a: '\x07', b: '\b', n: '\n', r: '\r', t: '\t' }

function wordsOf(line, isBinary) {
  const decode = (_, code) =>
    code.length === 3 ? String.fromCharCode(Number(`0${code}`)) : (escapes[code] ?? code)
  return [...line.matchAll(/"([^"]*)"|\S+/g)]
    .map(([word, quoted]) => quoted ?? word)
    .map(word => (isBinary ? word.replace(/\\(x..|.)/g, decode) : word))
}

/** Returns a RESP2 value and its end, or nothing if it is incomplete. */
function parse(text, start) {
  let end = text.indexOf('\r\n', start) + 2
  if (end === 1) return undefined
  const [tag, line] = [text[start], text.slice(start + 1, end - 2)]
  if (tag === '+') return [line, end]
  if (tag === '-') return [{ error: line }, end]
  const number = Number(line)
  if (tag === ':') return [number, end]
  if (number < 0) return [null, end]
  if (tag === '$') {
    return end + number + 2 > text.length ? undefined : [text.substr(end, number), end + number + 2]
  }
  const items = []
  while (items.length < number) {
    const item = parse(text, end)
    if (item === undefined) return undefined
    items.push(item[0])
    end = item[1]
  }
  return [items, end]
}

async function repliesTo(url, commands) {
  const socket = connect(Number(url.port), url.hostname).setEncoding('latin1')
  socket.setTimeout(60_000, () => socket.destroy(new Error('no reply within a minute')))
  const chunks = socket[Symbol.asyncIterator]()
  const replies = []
  let text = ''
  for (const words of [['auth', decodeURIComponent(url.password)], ['flushall'], ...commands]) {
    const bulks = words.map(word => `$${word.length}\r\n${word}\r\n`)
    socket.write(`*${words.length}\r\n${bulks.join('')}`, 'latin1')
    while (parse(text, 0) === undefined) {
      const { value, done } = await chunks.next()
      if (done) throw new Error(`the connection was closed at ${words[0]}`)
      text += value
    }
    const [reply, end] = parse(text, 0)
    replies.push(reply)
    text = text.slice(end)
  }
  socket.destroy()
  return replies.slice(2)
}

function sorted(value) {
  if (!Array.isArray(value)) return value
  return value.some(Array.isArray) ? value.map(sorted) : value.toSorted()
}

async function runCases(url) {
  const cases = JSON.parse(readFileSync(casesPath, 'utf8')).filter(
    each => !each.skipped && each.tags !== 'cluster',
  )
  const inScope = cases.filter(each => !each.command.some(line => unsupported.test(line)))
  let right = 0
  for (const { name, command, result, ...options } of inScope) {
    const commands = command.map(line => wordsOf(line, options.command_binary))
    const replies = await repliesTo(url, commands)
    const arrange = values => (options.sort_result ? values.map(sorted) : values)
    if (isDeepStrictEqual(arrange(replies), arrange(result.slice(0, replies.length)))) right += 1
    else console.log(`WRONG ${name}: ${JSON.stringify(replies)}, not ${JSON.stringify(result)}`)
  }
  const leftOut = cases.length - inScope.length
  console.log(`${right} of ${inScope.length} right; ${leftOut} use what fnd does not support`)
  return right > 0 && right === inScope.length
}

const dir = mkdtempSync(join(tmpdir(), 'fnd-redis-cases-'))
const log = join(dir, 'fnd.log')
const output = openSync(log, 'a')
const env = { PATH: process.env.PATH, FND_LOG_FORMAT: 'json', HOME: dir, DOCKER_HOST: 'none' }
const server = spawn(binary, ['serve', '--listen', '127.0.0.1:0', '--data', join(dir, 'data')], {
  cwd: dir,
  env,
  stdio: ['ignore', output, output],
})
const exited = once(server, 'exit')

async function urlWhenReady() {
  for (const endMs = Date.now() + 60_000; Date.now() < endMs; await sleep(50)) {
    if (server.exitCode !== null) break
    const url = /"url":"(http[^"]+)"/.exec(readFileSync(log, 'utf8'))?.[1]
    if (url !== undefined && (await fetch(`${url}/readyz`)).ok) return url
  }
  throw new Error(`fnd did not start:\n${readFileSync(log, 'utf8')}`)
}

try {
  env.FND_URL = await urlWhenReady()
  const fnd = (...args) => execFileSync(binary, args, { cwd: dir, env, encoding: 'utf8' })
  fnd('apps', 'create', 'cases')
  fnd('redis', 'enable', 'cases')
  process.exitCode = (await runCases(new URL(fnd('redis', 'url', 'cases').trim()))) ? 0 : 1
} finally {
  server.kill()
  await exited
  rmSync(dir, { recursive: true, force: true })
}
