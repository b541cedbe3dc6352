/** Scripts in any language: whether Linux would execute one, and which files it needs. */
import { closeSync, existsSync, openSync, readFileSync, readSync, statSync } from 'node:fs'
import { dirname, extname, join } from 'node:path'
import { CliError } from '../base/cli-error.ts'
import { filesIn, isInDataDir } from './files.ts'
import { isExecutableFile } from './platform.ts'
import { statOf } from './trace/references.ts'

/** Linux reads no more of a `#!` line. */
const lineBytesMax = 256

export function startOf(path: string, bytesMax = lineBytesMax): string {
  const bytes = Buffer.alloc(bytesMax)
  const fd = openSync(path, 'r')
  const start = bytes.toString('latin1', 0, readSync(fd, bytes))
  closeSync(fd)
  return start
}

/** `bits` are the file's execute bits. */
export function isExecutableAt(path: string, bits: number): boolean {
  return isExecutableFile({ path, bits, start: () => startOf(path) })
}

/** JavaScript without a file extension, such as `bin/www` of Express. */
export function isNodeScript(path: string): boolean {
  return extname(path) === '' && /^#!.*\b(?:node|bun)\b/.test(startOf(path))
}

/** Throws if Linux could not execute the file, with a clearer message than ENOEXEC or ENOENT. */
export function checkExecutable(path: string): void {
  const start = startOf(path)
  const refusal = (problem: string, hint: string) =>
    new CliError('failed', `${path} ${problem}`, { hint })
  if (/^(?:\xef\xbb\xbf|\xff\xfe|\xfe\xff)/.test(start)) {
    throw refusal(
      'begins with a byte order mark',
      'save it as UTF-8 without a BOM, so that Linux finds its #! line',
    )
  }
  if (/^#![^\n]*\r/.test(start)) {
    throw refusal('has Windows line endings (CRLF)', 'save it with LF line endings')
  }
  if (!start.startsWith('#!') && !start.includes('\0')) {
    throw refusal(
      'has no #! line',
      'add a first line that names the interpreter, such as #!/usr/bin/env python3',
    )
  }
}

const assetDirs = ['templates', 'static', 'views', 'public']

/** Finds the modules and files below its directory that a script references, except dot files. */
export function filesUsedByScript(script: string): readonly string[] {
  if (!startOf(script).startsWith('#!')) return []
  const top = dirname(script)
  const found = new Set([script])
  for (const file of found) {
    if (file !== script && !isScript(file, extname(script))) continue
    const text = readFileSync(file, 'utf8')
    const words = /^#!.*\b(?:ba|da|z)?sh\b/.test(text) ? wordsIn(text) : []
    for (const name of new Set([...words, ...namesIn(text, extname(file))])) {
      const path = join(top, name)
      if (/(?:^|\/)\./.test(name) || statOf(path) === undefined || isInDataDir(path, top)) continue
      const isIntended = assetDirs.includes(name) || words.includes(name)
      if (statSync(path).isFile()) found.add(path)
      else if (isIntended || existsSync(join(path, '__init__.py'))) {
        for (const one of filesIn(path)) if (!one.endsWith('.pyc')) found.add(one)
      }
    }
  }
  return [...found].slice(1)
}

function isScript(file: string, ownExtension: string): boolean {
  return /\.(?:py|rb|php|pl|sh)$/.test(file) || (ownExtension !== '' && file.endsWith(ownExtension))
}

/** A shell needs no quotes around a name, and `app:server` names a module of Python. */
function wordsIn(text: string): string[] {
  const commands = text.replace(/(?:^|\s)#.*/gm, '')
  const words = commands.match(/(?<=(?:^|[\s"'=])(?:\.\/)?|[)}"]\/)[\p{L}\w][\p{L}\w./-]*/gmu) ?? []
  return words.flatMap(word => [word, `${word}.py`])
}

function namesIn(text: string, extension: string): ReadonlySet<string> {
  const quoted = text.match(/(?<=["'](?:\.?\/)?)[\p{L}\w][\p{L}\w ./-]*(?=["'])/gu) ?? []
  const lines = text.match(/^[ \t]*(?:import|from|require\w*) .*/gm) ?? []
  const modules = lines.join().match(/\w[\w./-]*/g) ?? []
  return new Set([
    ...quoted.flatMap(name => [name, name + extension]),
    ...modules.flatMap(name => [name.replace(/\..*/, ''), name.replaceAll('.', '/') + extension]),
    ...(modules.some(name => /^(?:flask|sinatra)\b/.test(name)) ? assetDirs : []),
  ])
}
