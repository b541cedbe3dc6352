/** Start commands for frameworks whose generators write no start script. */
export interface Preset {
  readonly name: string
  /** The dependency that identifies the framework. */
  readonly package: string
  /** A file that the build writes. Of a framework's rows, the first whose file exists applies. */
  readonly output: string
  readonly start: string
  readonly env?: Readonly<Record<string, string>>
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
    start: 'astro preview --port $PORT --allowed-hosts',
    env: { ASTRO_TELEMETRY_DISABLED: '1' },
  },
]
