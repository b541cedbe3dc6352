/** Follows nextjs.md, and looks at the app in Chromium. */
import { expect, setDefaultTimeout, test } from 'bun:test'
import { inPage } from '../clients/browser.ts'
import { generated } from '../services/generate.ts'
import { Page } from './page.ts'
import { Reader, recipeMs, startServer } from './reader.ts'

setDefaultTimeout(recipeMs)

/** Leaves a lock file, and a cache from which the deploy can install without a network. */
const download = `
  echo '{ "scripts": { "build": "next build", "start": "next start" } }' > package.json
  npm install --cache cache next@16.4.3 react@19.3.0 react-dom@19.3.0
  rm -r node_modules`

const app = {
  // These steps would take much of the build's time.
  'next.config.js': `exports.experimental = {
    turbopackMinify: false,
    turbopackSourceMaps: false,
    turbopackFileSystemCacheForBuild: false,
  }`,
  'app/site.css': 'body { color: rgb(1, 2, 3) }',
  'app/layout.js': `import './site.css'
    export default function Layout({ children }) { return <html><body>{children}</body></html> }`,
  'app/page.js': `'use client'
    import { useEffect } from 'react'
    export default function Page() {
      useEffect(() => { window.hasScript = true }, [])
      return <h1>{process.env.NEXT_PUBLIC_SHOP_NAME}</h1>
    }`,
  'app/key/route.js': 'export const GET = () => new Response(process.env.API_KEY)',
}

test('Next.js renders with its styles and scripts, and gets both kinds of variable', async () => {
  const page = new Page('nextjs')
  const packages = await generated('next', download)
  await using server = await startServer({ isPlainHttp: true })
  const reader = new Reader(server)
  const npmrc = `cache=${packages}/cache\noffline=true\nignore-scripts=true\naudit=false\n`
  reader.write({ ...app, '../.npmrc': npmrc })
  await reader.run(`cp ${packages}/package*.json .`)

  const printed = /http:\S+/.exec(await reader.run(page.take('Deploy it')))?.[0] ?? ''
  expect(printed).toBe(`http://web.site.localhost:${server.fnd.port}/`)
  const seen = await inPage(
    [printed],
    `window.hasScript && {
        heading: document.querySelector('h1').innerText,
        color: getComputedStyle(document.body).color,
      }`,
  )
  expect(seen).toEqual([{ heading: 'Teahouse', color: 'rgb(1, 2, 3)' }])

  await reader.run(page.take('Give it a domain'))
  expect(await reader.visit('http://site.example.com/key')).toBe('first-key')
  await reader.run(page.take('Change a variable'))
  expect(await reader.visit('http://site.example.com/key')).toBe('second-key')
  page.expectAllUsed()
})
