/** Converts function settings from the texts of flags and YAML fields. Pure. */

import { flagSettings, isApiField } from './function-settings.ts'
import { annotationKeyOf, fieldNameOf, type Setting } from './setting.ts'

/** Places stored values where the API expects them: in fields of the function or in annotations. */
export function toApiSettings(storedValueOf: (setting: Setting) => unknown) {
  const fields: Record<string, unknown> = {}
  const annotations: Record<string, unknown> = {}
  for (const setting of flagSettings) {
    const value = storedValueOf(setting)
    if (value === undefined) continue
    if (isApiField(setting)) fields[fieldNameOf(setting)] = value
    else annotations[annotationKeyOf(setting)] = value
  }
  return { fields, annotations }
}

/**
 * Converts the text of a flag or YAML field to the stored value; undefined if it is invalid. An
 * empty text stays empty, which removes an annotation.
 */
export function parseSetting(setting: Setting, text: string): unknown {
  return text === '' && !isApiField(setting) ? '' : setting.type.parse(text)
}

/** Puts the default into words, for the help and the manual. `show` formats a value. */
export function describeDefault(
  setting: Setting,
  show: (value: string | number | boolean) => string,
): string | undefined {
  const { default: usual, serviceDefault, defaultText } = setting
  if (usual === undefined) return defaultText
  if (serviceDefault === undefined) return show(usual)
  return `${show(usual)}, or ${show(serviceDefault)} for a new web service`
}
