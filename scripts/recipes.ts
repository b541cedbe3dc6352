/**
 * Runs the preset recipes of existing-code.md against real frameworks, which takes minutes.
 * Needs dist/fnd, root, the npm registry, and a version of Node that the frameworks accept. Only
 * the installs have a network.
 */

import assert from 'node:assert/strict'
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { binary, Fnd } from '../test/e2e/fnd.ts'
import { withClosedHost } from '../test/launcher.ts'
import { offline, shell } from '../test/system/services/generate.ts'

const project = (build: string, packages: string) => `
  echo '{ "type": "module", "scripts": { "build": "${build}" } }' > package.json
  npm install ${packages}`
const astroPage = `mkdir -p src/pages; echo '<h1>Hello {1 + 1}</h1>' > src/pages/index.astro`

/** What the user has before the recipe, by its heading. Also fills npm's cache for the recipe. */
const projects: Readonly<Record<string, string>> = {
  SvelteKit: `npm install --prefix ../generator sv
    ${offline} ../generator/node_modules/.bin/sv create . --template minimal --types ts \
      --no-add-ons --no-install
    npm install && npm install --no-save @sveltejs/adapter-node@5
    echo '<h1>Hello {1 + 1}</h1>' > src/routes/+page.svelte`,
  Nuxt: `${project('nuxt build', 'nuxt vue vue-router')}
    mkdir app; echo '<template><h1>Hello {{ 1 + 1 }}</h1></template>' > app/app.vue`,
  Astro: `${project('astro build', 'astro')}; npm install --no-save @astrojs/node; ${astroPage}`,
  'Static Astro': `${project('astro build', 'astro')}; ${astroPage}`,
}

async function check(root: string): Promise<void> {
  const page = readFileSync(join(import.meta.dir, '../docs/topics/existing-code.md'), 'utf8')
  await using fnd = await Fnd.start(withClosedHost)
  for (const name of Object.keys(projects)) {
    const recipe = new RegExp(`^### ${name}\n.*?^\`\`\`sh\n(.*?)^\`\`\``, 'ms').exec(page)?.[1]
    assert(recipe !== undefined, `the manual has no recipe for ${name}`)
    const settings = `export PATH="${dirname(binary)}:$PATH" npm_config_offline=true \
      FND_URL=${fnd.url} FND_TOKEN=${fnd.token}`
    const output = await shell(`${settings}\n${recipe}`, dirOf(root, name))
    const { host } = new URL(/http:\S+\.localhost\S+/.exec(output)?.[0] ?? '')
    const response = await fetch(fnd.url, { headers: { host } })
    assert.match(await response.text(), /Hello 2/)
    console.log(`ok ${name}\n${output.match(/^(?:mode|the service)\b.*/gm)?.join('\n')}`)
  }
}

function dirOf(root: string, name: string): string {
  return join(root, name.toLowerCase().replace(' ', '-'))
}

const [prepared] = process.argv.slice(2)
if (prepared === undefined) {
  const root = mkdtempSync(join(tmpdir(), 'fnd-recipes-'))
  try {
    for (const [name, script] of Object.entries(projects)) await shell(script, dirOf(root, name))
    const again = `${offline} '${process.execPath}' '${import.meta.path}' '${root}'`
    console.log(await shell(again, root))
  } finally {
    rmSync(root, { recursive: true })
  }
} else await check(prepared)
