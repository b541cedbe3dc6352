/** Where the image of each service comes from. Pure. */
import { resolve } from 'node:path'
import { isReference } from '../../../model/images/reference.ts'
import type { ProjectFn } from '../../project/load.ts'
import { escapeVariables } from '../../project/variables.ts'
import type { Stack } from '../spec/stack.ts'
import type { Value } from '../spec/value.ts'
import type { Fields } from './settings.ts'
import { assignedText, definitionOf } from './variables.ts'

export type ImageSource = Pick<ProjectFn, 'build' | 'followsTag'> & { readonly fields: Fields }

/** By service. */
export function imagesOf(stack: Stack): Map<string, ImageSource> {
  const sources = new Map<string, ImageSource>()
  const byInputs = new Map<string, ImageSource>()
  const byTag = new Map<string | undefined, ImageSource>()
  const tagOf = (service: Value) => service.textOf('image')?.replace(/:latest$/, '')
  for (const [name, service] of stack.services) {
    const fields = buildFields(stack, service)
    if (fields === undefined) continue
    const recipe = service.textOf('build', 'dockerfile_inline')
    const inputs = JSON.stringify([fields, recipe])
    const source = byInputs.getOrInsert(inputs, { fields, build: { name, recipe } })
    byTag.set(tagOf(service) ?? `${stack.name}-${name}`, source)
    sources.set(name, source)
  }
  for (const [name, service] of stack.services)
    if (!sources.has(name)) sources.set(name, byTag.get(tagOf(service)) ?? readyImage(service))
  return sources
}

function readyImage(service: Value): ImageSource {
  const image = service.textOf('image')
  if (image === undefined) service.refuse('needs image or build')
  else if (!isReference(image)) service.get('image')?.refuse('is not the name of an image')
  const policy = service.textOf('pull_policy') ?? 'missing'
  const followsTag = /^(?:always|refresh|daily|weekly|every_\w+)$/.test(policy)
  if (!followsTag && !['missing', 'if_not_present', 'never', 'build'].includes(policy))
    service.get('pull_policy')?.refuse('must be always, missing, never, build or a period')
  return { fields: { image, pull: policy === 'never' ? policy : undefined }, followsTag }
}

function buildFields(stack: Stack, service: Value): Fields | undefined {
  const build = service.get('build')
  if (build === undefined) return undefined
  const { reading } = stack
  const code = build.get('context')?.path() ?? build.origin.scope.dir
  // Like Docker, this accepts the default name in lower case too.
  const usual = ['Dockerfile', 'dockerfile'].find(
    name => reading.disk.kindOf(resolve(code, name)) !== 'missing',
  )
  const dockerfile = resolve(code, build.textOf('dockerfile') ?? usual ?? 'Dockerfile')
  const needed = build.get('dockerfile_inline') ? code : dockerfile
  if (reading.disk.kindOf(needed) === 'missing') {
    const cause = /^(?:\w+:\/\/|git@)/.test(build.textOf('context') ?? '')
      ? 'its context is not a local folder'
      : `${reading.shown(needed)} does not exist`
    // Vendors publish files with both keys, for use without their sources.
    if (service.get('image')) return build.warn(`is left out in favour of image, because ${cause}`)
    build.refuse(`cannot run, because ${cause}; get the sources, or name an image`)
  }
  const args = [...(build.get('args')?.entries() ?? [])].flatMap(([name, value]) => {
    const text = assignedText(stack, name, value)
    return text === undefined ? [] : [[name, escapeVariables(text)]]
  })
  return {
    code,
    dockerfile,
    target: build.textOf('target'),
    build_args: Object.fromEntries(args.sort()),
    build_secrets: build.itemsOf('secrets').flatMap(item => buildSecretOf(stack, item) ?? []),
  }
}

function buildSecretOf(stack: Stack, item: Value): string | undefined {
  const definition = definitionOf(stack, 'secrets', item)
  if (definition === undefined) return undefined
  const id = item.textOf('target') ?? item.textOf('source')
  const [file, variable] = [definition.get('file'), definition.textOf('environment')]
  if (file !== undefined) return `id=${id},src=${file.path()}`
  return variable
    ? `id=${id},env=${variable}`
    : item.refuse('needs a secret with file or environment')
}
