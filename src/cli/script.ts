/** Scripts in any language: whether Linux would execute one, and which files it needs. */
import { closeSync, existsSync, openSync, readFileSync, readSync, statSync } from 'node:fs'
import { dirname, extname, join } from 'node:path'
import { CliError } from './failure.ts'
import { filesIn, isDataDir } from './files.ts'

/** Linux reads no more of a `#!` line. */
const lineBytesMax = 256

function startOf(path: string): string {
  const bytes = Buffer.alloc(lineBytesMax)
  const fd = openSync(path, 'r')
  const start = bytes.toString('latin1', 0, readSync(fd, bytes))
  closeSync(fd)
  return start
}

/** JavaScript without a file ending, such as `bin/www` of Express. */
export function isNodeScript(path: string): boolean {
  return extname(path) === '' && /^#!.*\b(?:node|bun)\b/.test(startOf(path))
}

/** Gives a better reason than ENOEXEC or ENOENT. */
export function checkExecutable(path: string): void {
  const start = startOf(path)
  const refusal = (what: string, hint: string) =>
    new CliError('failed', `${path} ${what}`, { hint })
  if (/^(?:\xef\xbb\xbf|\xff\xfe|\xfe\xff)/.test(start)) {
    throw refusal('begins with a byte order mark', 'save it as UTF-8 without one')
  }
  if (/^#![^\n]*\r/.test(start)) {
    throw refusal('has Windows line endings (CRLF)', 'save it with LF line endings')
  }
  if (!start.startsWith('#!') && !start.includes('\0')) {
    throw refusal('has no #! line', 'begin it with its interpreter, such as #!/usr/bin/env python3')
  }
}

const assetDirs = ['templates', 'static', 'views', 'public']

/** The modules and files that a script names, below its directory. None begins with a dot. */
export function filesBeside(script: string): readonly string[] {
  if (!startOf(script).startsWith('#!')) return []
  const ending = extname(script)
  const found = new Set([script])
  for (const file of found) {
    if (file !== script && (ending === '' || extname(file) !== ending)) continue
    for (const name of namesIn(readFileSync(file, 'utf8'), ending)) {
      const path = join(dirname(script), name)
      if (/(?:^|\/)\./.test(name) || !existsSync(path)) continue
      if (isOfServer(dirname(script), name)) continue
      if (statSync(path).isFile()) found.add(path)
      else if (assetDirs.includes(name) || existsSync(join(path, '__init__.py'))) {
        for (const one of filesIn(path)) if (!one.endsWith('.pyc')) found.add(one)
      }
    }
  }
  return [...found].slice(1)
}

function isOfServer(top: string, name: string): boolean {
  const parts = name.split('/')
  return parts.some((_, count) => isDataDir(join(top, ...parts.slice(0, count))))
}

function namesIn(text: string, ending: string): ReadonlySet<string> {
  const quoted = text.match(/(?<=["'](?:\.?\/)?)\w[\w./-]*(?=["'])/g) ?? []
  const lines = text.match(/^[ \t]*(?:import|from|require\w*) .*/gm) ?? []
  const modules = lines.join().match(/\w[\w./-]*/g) ?? []
  return new Set([
    ...quoted,
    ...modules.flatMap(name => [name.replace(/\..*/, ''), name.replaceAll('.', '/') + ending]),
    ...(modules.some(name => /^(?:flask|sinatra)\b/.test(name)) ? assetDirs : []),
  ])
}
