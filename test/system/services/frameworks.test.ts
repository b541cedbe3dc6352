/** A real application on one node, as Chromium renders it at the printed address. */
import { afterAll, beforeAll, expect, test } from 'bun:test'
import { mkdtempSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { cli } from '../../cluster-e2e/local-cluster.ts'
import { Fnd } from '../../e2e/fnd.ts'
import { until } from '../../until.ts'
import { inPage } from '../clients/browser.ts'
import { generated, offline } from './generate.ts'

const next = `echo '{ "scripts": { "build": "next build", "start": "next start" } }' > package.json
  npm install next@16.4.3 react@19.3.0 react-dom@19.3.0
  mkdir app
  echo 'body { color: rgb(1, 2, 3) }' > app/site.css
  echo 'import "./site.css"
    export default function Layout({ children }) { return <html><body>{children}</body></html> }
  ' > app/layout.js
  echo '"use client"
    import { useEffect } from "react"
    export default function Page() {
      useEffect(() => { window.hasScript = true }, [])
      return <h1>A Next.js app</h1>
    }' > app/page.js
  ${offline} npm run build`

const memoryDir = mkdtempSync(join(tmpdir(), 'fnd-apps-'))
let node: Fnd
beforeAll(async () => {
  // The node stores many small files, which a busy disk takes a minute to delete.
  await Bun.$`mount -t tmpfs -o size=8g none ${memoryDir}`
  process.env.TMPDIR = memoryDir
  node = await Fnd.start()
})
afterAll(async () => {
  try {
    await node[Symbol.asyncDispose]()
  } finally {
    await Bun.$`umount --lazy ${memoryDir} && rmdir ${memoryDir}`
  }
})

test('Next.js renders with its styles and scripts', async () => {
  const dir = await generated('next', next)
  const config = ['--config', 'NEXT_TELEMETRY_DISABLED=1']
  const settings = ['--app', 'site', '--name', 'next', '--start-timeout', '5m', ...config]
  const { code, stdout, stderr } = await cli(node, 'deploy', dir, ...settings)
  expect(code, stderr).toBe(0)
  const printed = /http:\S+/.exec(stdout)?.[0] ?? ''
  expect(printed).toBe(`http://next.site.localhost:${new URL(node.url).port}/`)
  // On a slow machine, a cold start can outlast the first request.
  const headers = { host: new URL(printed).host }
  const isUp = async () => (await fetch(node.url, { method: 'HEAD', headers })).ok
  await until(isUp, `${printed} responds`, 300_000)
  const seen = await inPage(
    [printed],
    `window.hasScript && {
        heading: document.querySelector('h1').innerText,
        color: getComputedStyle(document.body).color,
      }`,
  )
  const wanted = { heading: 'A Next.js app', color: 'rgb(1, 2, 3)' }
  expect(seen).toEqual([wanted])
}, 900_000)
