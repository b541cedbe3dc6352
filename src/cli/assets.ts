/** Files that are named by others than code: a template's partials, the paths in settings. */
import { readFileSync } from 'node:fs'
import { basename, dirname, extname, join, relative, sep } from 'node:path'
import { isPrivate } from './files.ts'
import { statOf } from './mentions.ts'

const templates = 'ejs|eta|njk|hbs|handlebars|mustache|liquid|pug|twig|mjml|html?|css'
const namingFile = new RegExp(`\\.(?:${templates}|json|ya?ml|toml|proto|graphql|sh|py|rb)$`, 'i')
/** These name sources and tools, which the program does not read. */
const ofTools = /^(?:package(?:-lock)?|[tj]sconfig.*|wrangler|func|app)\.(?:json|ya?ml|toml)$/
/** Larger ones hold data. */
const bytesMax = 128 * 1024

const withEnding = /(?<![\p{L}\p{N}_./:-])[\p{L}\p{N}_./-]{1,200}\.[a-z]\w{0,9}\b/giu
const including = String.raw`\b(?:include|extends|import|from|layout|render|require_relative)`
const included = new RegExp(String.raw`(?<=(?:${including}|\{\{#?>)[ ("']{1,3})[\p{L}\w./-]+`, 'gu')

/** Absolute paths of files below `top`. Names count from the file's directory, and from `top`. */
export function filesNamedBy(file: string, top: string): readonly string[] {
  if (!namingFile.test(file) || ofTools.test(basename(file))) return []
  if ((statOf(file)?.size ?? 0) > bytesMax) return []
  const text = readFileSync(file, 'utf8')
  const names = new Set([
    ...(text.match(withEnding) ?? []),
    ...(text.match(included) ?? []).map(name => name + extname(file)),
  ])
  const paths = [...names].flatMap(name => [join(dirname(file), name), join(top, name)])
  return paths.filter(path => isOpen(relative(top, path)) && statOf(path)?.isFile())
}

function isOpen(path: string): boolean {
  return !path.split(sep).some(name => isPrivate(name) || /^(?:\.\.|node_modules)$/.test(name))
}
