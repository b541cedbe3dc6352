/** Generates a project like an installed web application: many small files, and a few large. */
import { randomBytes } from 'node:crypto'
import { mkdirSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'

const filesPerPackage = 30
const folders = ['', 'lib/', 'lib/util/', 'dist/']
/** Packages that the server loads when it starts. */
const loadedMax = 20
const binaries = 4

/** Returns the size of all files. No two have the same content. */
export function generateProject(dir: string, files: number, bytes: number): number {
  let total = 0
  const write = (name: string, content: string | Uint8Array): void => {
    mkdirSync(dirname(join(dir, name)), { recursive: true })
    writeFileSync(join(dir, name), content)
    total += content.length
  }
  const packages = Math.ceil(files / filesPerPackage)
  const names = Array.from({ length: packages }, (_, at) => `package-${at}`)
  const textBytes = (0.8 * bytes) / (packages * (filesPerPackage - 1))
  for (const name of names) {
    const modules = Array.from(
      { length: filesPerPackage - 1 },
      (_, at) => `${folders[at % folders.length]}module-${at}.js`,
    )
    write(
      `node_modules/${name}/index.js`,
      `// ${name}\n${requires(modules.map(one => `./${one}`))}`,
    )
    for (const [at, path] of modules.entries()) {
      // Every tenth file is thirty times as large as the others.
      const share = at % 10 === 0 ? 7.5 : 0.25
      write(`node_modules/${name}/${path}`, source(share * textBytes))
    }
  }
  for (let at = 0; at < binaries; at++) {
    write(`public/video-${at}.bin`, randomBytes(Math.floor((0.2 * bytes) / binaries)))
  }
  const listen =
    "require('http').createServer((_, res) => res.end('ready')).listen(process.env.PORT)"
  write('server.js', `${requires(names.slice(0, loadedMax))}${listen}\n`)
  write('package.json', JSON.stringify({ name: 'large', scripts: { start: 'node server.js' } }))
  return total
}

function requires(names: readonly string[]): string {
  return names.map(name => `require('${name}')\n`).join('')
}

/** Compresses to about a quarter, as real code does. */
function source(bytes: number): string {
  let text = ''
  while (text.length < bytes) {
    const name = Math.random().toString(36).slice(2)
    const factor = Math.floor(Math.random() * 1e9)
    text += `exports.f${name} = function (value) { return value * ${factor} }\n`
  }
  return text
}
