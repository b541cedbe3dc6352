import { functionSettings, isApiField } from '../../src/model/settings/function-settings.ts'
import { annotationKeyOf, fieldNameOf, type Setting } from '../../src/model/settings/setting.ts'
import { describeDefault } from '../../src/model/settings/setting-texts.ts'
import { appRules, triggerRules } from '../../src/model/settings/settings.ts'
import { type Cells, code, codes, type Regions, sentences, table, tables } from './markdown.ts'

export function renderSettings(): Regions {
  const annotations = Object.entries({ app: appRules, trigger: triggerRules }).flatMap(
    ([object, rules]) =>
      Object.entries(rules).map(([key, { values, help }]) => ({
        annotation: code(key),
        object,
        values,
        meaning: help,
      })),
  )
  return {
    ...tables<Setting>(functionSettings, (_, setting) => cellsOf(setting)),
    annotations: table(annotations),
  }
}

function cellsOf(setting: Setting): Cells {
  const { flag = setting.name, type, help, note, restarts } = setting
  const field = fieldNameOf(setting)
  return {
    'flag, YAML field': setting.isAnnotationOnly ? undefined : codes([`--${flag}`, field]),
    API: code(isApiField(setting) ? field : annotationKeyOf(setting)),
    values: type.range,
    default: describeDefault(setting, code) ?? 'none',
    restarts: restarts ? 'yes' : 'no',
    meaning: sentences(help, note),
  }
}
