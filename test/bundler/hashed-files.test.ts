import { expect, test } from 'bun:test'
import { join } from 'node:path'
import { hashedFiles } from '../../src/bundler/static/hashed.ts'
import { treeMaker } from '../files.ts'

const tree = treeMaker()

const vite = { 'package.json': '{"scripts":{"build":"tsc && vite build"}}', 'index.html': '' }
const withSass = '{"scripts":{"build":"vite build && sass themes:dist/assets"}}'
const [chunk, page] = ['assets/app-B4x_9kQz.js', 'assets/index.md.B4x_9kQz.lean.js']

test.each<[string, Record<string, string>, string, string[]]>([
  ['no project', {}, 'dist', []],
  ['Vite', vite, 'dist', [chunk]],
  ['a copied file', { ...vite, [`public/${chunk}`]: '' }, 'dist', []],
  ['custom names', { ...vite, 'vite.config.ts': "entryFileNames: '[name].js'" }, 'dist', []],
  ['a second tool', { ...vite, 'package.json': withSass }, 'dist', []],
  ['VitePress', { '.vitepress/config.mts': "copyright: 'Ada'" }, '.vitepress/dist', [page]],
])('the hashed files with %s', async (_, files, output, expected) => {
  expect(await hashedAmong([chunk, page, 'assets/user-settings.js'], files, output)).toEqual(
    expected,
  )
})

test('a hash that reads like words counts only if the name is that of a source file', async () => {
  const [built, added] = ['assets/index-DiwrgTda.css', ['my-Logo2024.png', 'theme-darkMode.css']]
  const paths = [built, ...added.map(name => `assets/${name}`)]
  expect(await hashedAmong(paths, vite, 'dist')).toEqual([built])
})

async function hashedAmong(paths: string[], files: Record<string, string>, output: string) {
  return hashedFiles(join(tree(files), output), paths)
}
