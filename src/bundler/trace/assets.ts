/** Finds files referenced from non-code files, such as template partials and paths in config. */
import { readFileSync } from 'node:fs'
import { basename, dirname, extname, join, relative, sep } from 'node:path'
import { isPrivate } from '../files.ts'
import { statOf } from './references.ts'

const templates = 'ejs|eta|njk|hbs|handlebars|mustache|liquid|pug|twig|mjml|html?|css'
const referencingFile = new RegExp(
  `\\.(?:${templates}|json|ya?ml|toml|proto|graphql|sh|py|rb)$`,
  'i',
)
/** Tool configuration refers to sources, which the program does not read at run time. */
const toolConfig = /^(?:package(?:-lock)?|[tj]sconfig.*|wrangler|func|app)\.(?:json|ya?ml|toml)$/i
/** Larger files are assumed to be data, and are not scanned. */
const bytesMax = 128 * 1024

const fileName = /(?<![\p{L}\p{N}_./:-])[\p{L}\p{N}_./-]{1,200}\.[a-z]\w{0,9}\b/giu
const including = String.raw`\b(?:include|extends|import|from|layout|render|require_relative)`
const included = new RegExp(String.raw`(?<=(?:${including}|\{\{#?>)[ ("']{1,3})[\p{L}\w./-]+`, 'gu')

/** Returns absolute paths below `top`. Names resolve from the file's directory and from `top`. */
export function filesReferencedBy(file: string, top: string): readonly string[] {
  if (!referencingFile.test(file) || toolConfig.test(basename(file))) return []
  if ((statOf(file)?.size ?? 0) > bytesMax) return []
  const text = readFileSync(file, 'utf8')
  const names = new Set([
    ...(text.match(fileName) ?? []),
    ...(text.match(included) ?? []).map(name => name + extname(file)),
  ])
  const paths = [...names].flatMap(name => [join(dirname(file), name), join(top, name)])
  return paths.filter(path => isDeployable(relative(top, path)) && statOf(path)?.isFile())
}

function isDeployable(path: string): boolean {
  return !path.split(sep).some(name => isPrivate(name) || /^(?:\.\.|node_modules)$/.test(name))
}
