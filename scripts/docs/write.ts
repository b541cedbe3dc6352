/** `npm run docs`: brings the generated pages up to date. */
import { readFileSync, writeFileSync } from 'node:fs'
import { pages, pathOf, regenerate } from './pages.ts'

for (const page of pages) {
  const before = readFileSync(pathOf(page), 'utf8')
  const after = regenerate(page, before)
  if (after !== before) writeFileSync(pathOf(page), after)
  console.log(`${page.name}: ${after === before ? 'up to date' : 'written'}`)
}
