/** Finds files with partly computed names, such as `mail-${language}.html` or a glob. */

import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { filesIn, isPrivate } from '../files.ts'
import { relativePath } from '../platform.ts'

const value = String.raw`[\w$]+(?:\.[\w$]+|\[[^\]\n]*\])*`
const dirValue = String.raw`(?:${value}|process\.cwd\(\))`
/** Matches the contexts in which `${id}.json` is a file name, rather than a key or URL. */
const asFile = new RegExp(
  [
    String.raw`\b(?:join|resolve)\((?![\w.]*[tT]e?mp)${dirValue}, $`,
    String.raw`\b(?:readFile(?:Sync)?|createReadStream|file|sendFile|renderFile|URL)\($`,
  ].join('|'),
)
const concatenation = new RegExp(
  String.raw`(?<![\w$.])(?:(?:"[^"\n]*"|${dirValue}) \+ )+"[^"\n]*\.\w+"`,
  'g',
)
const lookBackMax = 80

/** The patterns without a fixed directory. A directory that the code names is deployed whole. */
export function wildcardsIn(code: string): ReadonlySet<string> {
  const found = new Set(code.match(/(?<="(?:\.\/|\/)?)\*[\w*./{},-]*[\w}](?=")/g))
  const templates = code.replace(concatenation, parts => {
    const texts = parts.split(' + ').map(one => (one[0] === '"' ? one.slice(1, -1) : `\${${one}}`))
    return `\`${texts.join('')}\``
  })
  const open = /`(\.\/|\$\{[^}]*\}\/)?((?:[^`/$\n]*\$\{[^}]*\})+[^`/$\n]*\.\w+)`/g
  for (const { 1: dir, 2: name = '', index } of templates.matchAll(open)) {
    const before = templates.slice(Math.max(0, index - lookBackMax), index)
    const isLocal = /^\.\/|dirname|\.dir\b|cwd\(/.test(dir ?? '')
    if (isLocal || asFile.test(before) || /^\w/.test(name)) {
      found.add(name.replace(/\$\{[^}]*\}/g, '*'))
    }
  }
  // Without an extension, a glob is a media type such as `*/*`, or matches everything.
  return new Set([...found].filter(pattern => pattern.includes('.')))
}

const visitedMax = 5000

/** Returns absolute paths. */
export function filesMatching(pattern: string, dir: string): readonly string[] {
  const glob = new Bun.Glob(pattern)
  const candidates = pattern.includes('/')
    ? filesIn(dir, visitedMax)
    : readdirSync(dir, { withFileTypes: true })
        .filter(one => one.isFile() && !isPrivate(one.name))
        .map(one => join(dir, one.name))
  return candidates.filter(path => glob.match(relativePath(dir, path))).sort()
}
