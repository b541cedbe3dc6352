/** The fields that a request may give for an object, before they are validated. */

export interface CommonInput {
  readonly id?: string
  readonly name?: string
  readonly annotations?: Readonly<Record<string, unknown>>
}

export interface AppInput extends CommonInput {
  readonly config?: Readonly<Record<string, string>>
  readonly empty_config?: readonly string[]
  readonly syslog_url?: string
  readonly shape?: string
}

export interface FnInput extends CommonInput {
  readonly app_id?: string
  readonly image?: string
  readonly memory?: number
  readonly timeout?: number
  readonly idle_timeout?: number
  readonly config?: Readonly<Record<string, string>>
  readonly empty_config?: readonly string[]
}

export interface TriggerInput extends CommonInput {
  readonly app_id?: string
  readonly fn_id?: string
  readonly type?: string
  readonly source?: string
  readonly created_at?: string
  readonly updated_at?: string
}
