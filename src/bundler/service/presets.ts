/** Start commands for frameworks whose generators write no start script. */
import { readFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { slashed } from '../platform.ts'
import { statOf } from '../trace/references.ts'

export interface Preset {
  readonly name: string
  /** The dependency that identifies the framework. */
  readonly package: string
  /** A file that the build writes. Of a framework's rows, the first whose file exists applies. */
  readonly output: string
  readonly start: string
  /** The build is a static site in this directory, so `start` is needed only for a web service. */
  readonly site?: string
  readonly env?: Readonly<Record<string, string>>
  readonly warning?: string
  /** The package without which the build writes no server. */
  readonly adapter?: string
}

export const presets: readonly Preset[] = [
  {
    name: 'SvelteKit',
    package: '@sveltejs/kit',
    output: 'build/index.js',
    start: 'node build/index.js',
    // Otherwise it assumes HTTPS, and refuses forms that are posted over HTTP as cross-site.
    env: { PROTOCOL_HEADER: 'x-forwarded-proto' },
    adapter: '@sveltejs/adapter-node',
  },
  {
    name: 'Nuxt',
    package: 'nuxt',
    output: '.output/server/index.mjs',
    start: 'node .output/server/index.mjs',
  },
  {
    name: 'Astro',
    package: 'astro',
    output: 'dist/server/entry.mjs',
    start: 'node dist/server/entry.mjs',
  },
  {
    name: 'static Astro',
    package: 'astro',
    output: 'dist/index.html',
    site: 'dist',
    start: 'astro preview --port $PORT --allowed-hosts',
    env: { ASTRO_TELEMETRY_DISABLED: '1' },
  },
]

/** Many servers and libraries use Vite too, so it applies only to a project that is a page. */
export const vite: Preset = {
  name: 'Vite',
  package: 'vite',
  output: 'dist/index.html',
  site: 'dist',
  start: 'vite preview --port $PORT',
}

/** The preset for what Next.js writes with `output: 'standalone'`, or for a copy of it. */
export function nextStandalone(dir: string): Preset | undefined {
  const isInPlace = slashed(resolve(dir)).endsWith('/.next/standalone')
  // The server of a workspace is at that workspace's path.
  const deeper = isInPlace ? ['*/server.js', '*/*/server.js'] : []
  const found = deeper.flatMap(pattern =>
    [...new Bun.Glob(pattern).scanSync(dir)].map(one => slashed(one)),
  )
  const output = ['server.js', ...found].find(
    file =>
      statOf(join(dir, file))?.isFile() &&
      !file.includes('node_modules/') &&
      (isInPlace || readFileSync(join(dir, file)).includes('__NEXT_PRIVATE_STANDALONE_CONFIG')),
  )
  if (output === undefined) return undefined
  // Next.js listens on HOSTNAME, which shells and containers set to the machine's name.
  const start = `HOSTNAME=0.0.0.0 node ${output}`
  const hasAssets = statOf(join(dir, output, '../.next/static')) !== undefined
  const warning = `copy .next/static and public beside ${output}, or the pages will lack them`
  return {
    name: 'Next.js standalone',
    package: 'next',
    output,
    start,
    ...(!hasAssets && { warning }),
  }
}
