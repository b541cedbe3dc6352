/** Warns of fields that a deploy ignores or takes literally, after stages are merged. Pure. */
import { overriddenKeys, unprotectedWarnings } from '../flags/input-warnings.ts'
import type { FuncFile } from './format.ts'
import type { Project, ProjectFn } from './load.ts'
import { settingsOf } from './request.ts'
import { bareVariable, type Variables } from './variables.ts'

export function projectWarnings({ file, fields, fns }: Project, variables: Variables): string[] {
  const mistakesIn = (own: Project['fields'] | FuncFile) => [
    ...literalsOf(own, variables),
    ...unprotectedWarnings(own.annotations, own.config),
  ]
  const ofFn = (fn: ProjectFn) =>
    [...conflictsOf(fn.fields), ...mistakesIn(fn.fields)].map(
      text => `warning: ${fn.file}: ${fn.name}: ${text}`,
    )
  const ofApp = mistakesIn(fields).map(text => `warning: ${file}: ${text}`)
  const nothing =
    `warning: ${file} has no service or function, so it deploys only the app's settings; ` +
    'list them under services or functions'
  const isEmpty = file !== undefined && fns.length === 0
  return [...ofApp, ...fns.flatMap(ofFn), ...(isEmpty ? [nothing] : [])]
}

function conflictsOf(fields: FuncFile): string[] {
  const { triggers, type, async, annotations = {} } = fields
  const texts = (['path', 'host', 'redirect_www'] as const)
    .filter(name => triggers !== undefined && fields[name])
    .map(name => {
      const own = name === 'path' ? 'source' : name
      return `${name} is ignored beside triggers; set ${own} in a trigger`
    })
  if (type && async !== undefined && Boolean(async) !== (type === 'async')) {
    texts.push(`type: ${type} is ignored, because async contradicts it; keep one of them`)
  }
  const settings = { ...(type && { 'fnd.io/async': type === 'async' }), ...settingsOf(fields) }
  for (const key of overriddenKeys(annotations, settings)) {
    texts.push(`the annotation ${key} is ignored, because a field sets it too; keep one of them`)
  }
  return texts
}

function literalsOf(
  {
    config,
    annotations,
    jwt_key,
    schedules = {},
  }: Pick<FuncFile, 'config' | 'annotations' | 'jwt_key' | 'schedules'>,
  variables: Variables,
): string[] {
  const under = (prefix: string, map: object = {}) =>
    Object.entries(map).map(([key, value]) => [`${prefix}.${key}`, value])
  return [
    ...under('config', config),
    ...under('annotations', annotations),
    ['jwt_key', jwt_key],
    ...Object.entries(schedules).flatMap(([name, one]) =>
      under(`schedules.${name}.headers`, one.headers),
    ),
  ].flatMap(([field, value]) => {
    const name = typeof value === 'string' && bareVariable(value, variables)
    return name
      ? `${field} has $${name}, which is used as written; to replace it, write $\{${name}}`
      : []
  })
}
