/** What a row of the table of function settings is, and how annotations are read by it. Pure. */

import type { Annotations } from '../objects.ts'
import type { SettingType } from './setting-types.ts'

export interface Setting {
  /** `max-running` gives `--max-running`, `max_running` in YAML, and `fnd.io/max-running`. */
  readonly name: string
  /** The flag's name, where it differs from `name`. */
  readonly flag?: string
  /** The command version of a setting that fnd's previous version lacks, and would misread. */
  readonly since?: number
  /** The same for each value that was added to an older setting. */
  readonly valuesSince?: Readonly<Record<string, number>>
  readonly type: SettingType<unknown>
  /** The default, in its stored form. */
  readonly default?: string | number | boolean
  /** What a new web service gets instead of `default`. */
  readonly serviceDefault?: number | boolean
  /** Describes a default that is not a constant. */
  readonly defaultText?: string
  readonly help: string
  /** More detail, for the reference page only. */
  readonly note?: string
  /** Whether a change replaces the function's running instances. */
  readonly restarts: boolean
  /** Set if the setting has no flag, and no YAML field derives from this row. */
  readonly isAnnotationOnly?: true
  /** Finds out whether the function's code or other settings leave this setting without effect. */
  readonly ignoredWhen?: (facts: FnFacts) => Reason
}

/** Why a setting has no effect, or a false value if it has one. */
export type Reason = string | false | undefined

/** `directory` is a program that was deployed with its directory. */
export type CodeKind = 'image' | 'function' | 'directory' | 'service' | 'static'

export interface FnFacts {
  readonly kind: CodeKind
  readonly annotations: Annotations
  /** The process types of a web service. */
  readonly processTypes: readonly string[]
  /** Why the code of a function cannot run on the host's Node. */
  readonly whyNotOnNode?: string | undefined
}

/** The key of a row is the property under which the server reads the setting. */
export type Section = Readonly<Record<string, Setting>>

/** The value of a setting in the API and in the store. */
export type StoredValue<S extends Setting> = NonNullable<ReturnType<S['type']['parse']>>

type ReadValue<S extends Setting> = NonNullable<ReturnType<S['type']['read']>>

/** The settings of a section that a function has set. */
export type SettingValues<S extends Section> = { readonly [K in keyof S]?: ReadValue<S[K]> }

/** All settings of a section. Those without a constant default may be undefined. */
export type SettingsWithDefaults<S extends Section> = {
  readonly [K in keyof S]: ReadValue<S[K]> | (S[K] extends { default: unknown } ? never : undefined)
}

export function annotationKeyOf({ name }: Setting): string {
  return `fnd.io/${name}`
}

/** The name in YAML, and in the API if `isApiField`. */
export function fieldNameOf({ name }: Setting): string {
  return name.replaceAll('-', '_')
}

/** Reads the settings of a section from annotations. Unset ones are left out. */
export function readSettings<S extends Section>(
  section: S,
  annotations: Annotations,
): SettingValues<S> {
  const values: Record<string, unknown> = {}
  for (const [property, setting] of Object.entries(section)) {
    const stored: unknown = JSON.parse(annotations[annotationKeyOf(setting)] ?? 'null')
    const value = stored === null ? undefined : setting.type.read(stored)
    if (value !== undefined) values[property] = value
  }
  return values as SettingValues<S>
}

export function defaultsOf<S extends Section>(section: S): SettingsWithDefaults<S> {
  const entries = Object.entries(section).map(([property, setting]) => [
    property,
    setting.default === undefined ? undefined : setting.type.read(setting.default),
  ])
  return Object.fromEntries(entries)
}
