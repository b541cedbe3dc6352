/**
 * BuildKit reuses a step whatever the values of its secrets are. So each such step gets an empty
 * mount whose path depends on the value, which is part of the step's cache key but not of the
 * image. The path is an HMAC with a key that never leaves this machine, so it reveals no value.
 */
import { createHmac, randomBytes } from 'node:crypto'
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join, posix, resolve } from 'node:path'
import { lenientTextOf } from '../../../base/text.ts'
import { userDir } from '../../../config/client/user-dirs.ts'
import type { Variables } from '../../project/variables.ts'
import type { BuildSecret, ImageBuild } from './inputs.ts'

const keyBytes = 32

/** Writes the Dockerfile to build into `scratch`, and returns its path. */
export function writeMarkedDockerfile(build: ImageBuild, env: Variables, scratch: string): string {
  const [source, target] = [resolve(build.dir, build.file), join(scratch, 'Dockerfile')]
  const key = readKey(join(userDir('state', env), 'build.key'))
  const read = (secret: BuildSecret) =>
    'env' in secret ? (env[secret.env] ?? '') : readFileSync(secret.src)
  const marks = new Map(
    build.secrets.map(one => [one.id, createHmac('sha256', key).update(read(one)).digest('hex')]),
  )
  writeFileSync(target, markSecretMounts(lenientTextOf(readFileSync(source)), marks))
  if (existsSync(`${source}.dockerignore`))
    writeFileSync(`${target}.dockerignore`, readFileSync(`${source}.dockerignore`))
  return target
}

/** `marks` are by the id of the secret. The line numbers stay. Pure. */
export function markSecretMounts(dockerfile: string, marks: ReadonlyMap<string, string>): string {
  // The flags of a RUN come first, and may be spread over lines with comments between them.
  const runFlags = /^[ \t]*RUN(?:[ \t]+|[\\`][ \t]*\r?\n(?:[ \t]*(?:#.*)?\r?\n)*|--[^\s\\`]+)+/gim
  return dockerfile.replace(runFlags, flags => {
    const used = Array.from(flags.matchAll(/--mount=([^\s\\`]*\btype=secret\b[^\s\\`]*)/g))
      .map(([, options = '']) => secretIdOf(options))
      // An id may be a variable, which only the builder can resolve.
      .flatMap(id => (id.includes('$') ? [...marks.values()] : (marks.get(id) ?? [])))
    if (used.length === 0) return flags
    const mount = `--mount=type=tmpfs,target=/run/fnd-${Bun.SHA256.hash(used.join(), 'hex')}`
    return flags.replace(/RUN/i, run => `${run} ${mount}`)
  })
}

function secretIdOf(options: string): string {
  const pairs = options.replace(/["']/g, '').split(',')
  const { id, source, src, target, dst, destination } = Object.fromEntries(
    pairs.map(pair => pair.split('=')),
  )
  return id ?? source ?? src ?? posix.basename(target ?? dst ?? destination ?? '')
}

/** Without a place to keep the key, the steps with a secret are built again each time. */
function readKey(path: string): Uint8Array {
  const fresh = randomBytes(keyBytes)
  try {
    mkdirSync(dirname(path), { recursive: true })
    if (!existsSync(path)) writeFileSync(path, fresh, { mode: 0o600, flag: 'wx' })
    const stored = readFileSync(path)
    return stored.length === keyBytes ? stored : fresh
  } catch (cause) {
    if (!(cause instanceof Error && 'errno' in cause)) throw cause
    return fresh
  }
}
