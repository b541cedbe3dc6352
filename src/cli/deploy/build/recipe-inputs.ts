/** Finds the images and the paths of its context that a Dockerfile reads. Pure. */

import { posix } from 'node:path'
import { tryParseJson } from '../../../base/parse/json-text.ts'

export interface RecipeInputs {
  readonly images: readonly string[]
  /** The paths may contain `*` and `?`. Undefined if the build may read all of its context. */
  readonly paths: readonly string[] | undefined
}

/** Another escape character or front end changes what the instructions mean. */
const otherSyntax = /^\s*#\s*(escape\s*=|syntax\s*=(?!\s*(docker\.io\/)?docker\/dockerfile\b))/im
const unclearPath = /^$|[$"'\\[{!]|\*\*/

/** All stages count, and so does a line of a here-document that looks like an instruction. */
export function recipeInputsOf(
  recipe: string,
  args: Readonly<Record<string, string>>,
): RecipeInputs {
  const lines = recipe
    .replaceAll('\r', '')
    .replace(/^[ \t]*(#.*)?\n/gm, '')
    .replace(/\\[ \t]*\n/g, '')
    .split('\n')
  const values = new Map(Object.entries(args))
  const stages = new Set(['scratch'])
  const images = new Set<string>()
  const sources: string[] = []
  const addImage = (word: string): void => {
    const name = expand(word, values)
    if (!stages.has(name.toLowerCase()) && !/^\d*$/.test(name)) images.add(name)
  }
  for (const line of lines) {
    const [, verb = '', flags = '', rest = ''] =
      /^(\w+)\s+((?:--\S+\s+)*)(.*)/.exec(line.trim()) ?? []
    const words = rest.split(/\s+/)
    if (/^ARG$/i.test(verb)) addDefaults(values, words)
    if (/^FROM$/i.test(verb)) {
      addImage(words[0] ?? '')
      stages.add(words[2]?.toLowerCase() ?? '')
    }
    for (const { from, paths } of readsOf(verb.toUpperCase(), flags, rest))
      if (from) addImage(from)
      else sources.push(...paths)
  }
  const paths = sources.map(source => posix.resolve('/', source).slice(1))
  const isUnclear =
    otherSyntax.test(recipe) ||
    /onbuild/i.test(lines.join()) ||
    paths.some(path => unclearPath.test(path))
  return { images: [...images], paths: isUnclear ? undefined : paths }
}

function readsOf(
  verb: string,
  flags: string,
  rest: string,
): { from?: string | undefined; paths: string[] }[] {
  if (verb === 'COPY' || verb === 'ADD') {
    const list = tryParseJson(rest)
    const words = Array.isArray(list) ? list.map(String) : rest.split(/\s+/)
    return [{ from: /--from=(\S+)/.exec(flags)?.[1], paths: words.slice(0, -1) }]
  }
  return [...flags.matchAll(/--mount=(\S+)/g)].flatMap(([, text = '']) => {
    const pairs = text.split(',').map(pair => pair.split(/=(.*)/))
    const { type, from, src = '.', source = src } = Object.fromEntries(pairs)
    return ['cache', 'tmpfs', 'secret', 'ssh'].includes(type) ? [] : { from, paths: [source] }
  })
}

function addDefaults(values: Map<string, string>, words: readonly string[]): void {
  for (const [name = '', value] of words.map(word => word.split(/=(.*)/)))
    if (value !== undefined && !values.has(name)) values.set(name, expand(value, values))
}

function expand(word: string, values: ReadonlyMap<string, string>): string {
  return word
    .replace(/["']/g, '')
    .replace(
      /\$(?:(\w+)|\{(\w+)(?::?-([^}]*))?\})/g,
      (_, bare, braced, fallback = '') => values.get(bare ?? braced) || fallback,
    )
}
