import { signal } from '@preact/signals'
import type { ComponentChildren } from 'preact'
import { useMemo } from 'preact/hooks'
import { shortImage } from '../../../base/format.ts'
import type { RunningFn } from '../../../wire/functions.ts'
import { commands } from '../../lib/commands.ts'
import { capitalised } from '../../lib/format.ts'
import { annotationOf, changeOf, type Limit, limits, textOf } from '../../lib/limits.ts'
import type { Attempt } from '../../state/attempt.ts'
import { can } from '../../state/session.ts'
import { Button, Facts } from '../../ui/basics.tsx'
import { Action, openDialog } from '../../ui/dialog.tsx'
import { Field } from '../../ui/fields.tsx'
import { Card } from '../../ui/layout.tsx'
import { Environment } from '../environment.tsx'

interface SettingsProps {
  /** `app/function` */
  name: string
  fn: RunningFn
}

export function Settings({ name, fn, limitsMemory }: SettingsProps & { limitsMemory: boolean }) {
  const edit = can('deploy') && (
    <Button label="Edit limits" onClick={() => openDialog(<EditLimits name={name} fn={fn} />)}>
      Edit
    </Button>
  )
  return (
    <div class="columns split">
      <Environment app={{ id: fn.app_id, name: fn.app_name }} fn={{ ...fn, name }} />
      <div class="stack">
        {!fn.is_static && (
          <Card title="Limits" actions={edit}>
            <Facts
              of={limits.map(limit => [limit.label, effectiveText(fn, limit, limitsMemory)])}
            />
          </Card>
        )}
        <Card title="Settings">
          <Facts of={factsOf(fn)} />
        </Card>
      </div>
    </div>
  )
}

function effectiveText(fn: RunningFn, limit: Limit, limitsMemory: boolean): string | undefined {
  if (limit.flag === 'memory' && !limitsMemory) return 'No limit'
  // The defaults of these two limits depend on the code and on volumes.
  if (limit.flag === 'concurrency') return `${fn.concurrency} per instance`
  if (limit.flag === 'max-instances') {
    // The server reports no limit as a number beyond the range.
    const max = fn.max_instances ?? Infinity
    return max > (limit.max ?? 0) ? 'No limit' : String(max)
  }
  const text = textOf(fn, limit)
  return limit.unit ? `${text} ${limit.unit}` : text || limit.absent
}

function factsOf(fn: RunningFn): [string, ComponentChildren][] {
  const shown = limits.map(annotationOf)
  const annotations = Object.entries(fn.annotations ?? {})
    .filter(([key]) => !shown.includes(key) && !/^(fnproject\.io\/|fnd\.io\/schedule\.)/.test(key))
    .map(([key, value]): [string, string] => {
      if (key === 'fnd.io/jwt-key') return ['JWT key', 'Set']
      return [
        key.startsWith('fnd.io/') ? capitalised(key.slice(7).replaceAll('-', ' ')) : key,
        typeof value === 'string' ? value : JSON.stringify(value),
      ]
    })
  return [
    [fn.is_static ? 'Static site' : 'Code', shortImage(fn.image)],
    ['Isolation', !fn.is_static && fn.isolation?.level],
    ...annotations,
    ['Id', <code key="id">{fn.id}</code>],
  ]
}

function EditLimits({ name, fn }: SettingsProps) {
  const fields = useMemo(
    () => limits.map(limit => ({ ...limit, text: signal(textOf(fn, limit)) })),
    [],
  )
  const texts = Object.fromEntries(fields.map(({ flag, text }) => [flag, text.value]))
  const { body, flags, restarts, problem } = changeOf(fn, texts)
  const run = async (attempt: Attempt) => {
    if (Object.keys(flags).length === 0) return 'Nothing was changed'
    await attempt.change('PUT /v2/fns/:fn_id', { fn_id: fn.id, body }, 'stored')
    return `Changed the limits of ${name}`
  }
  return (
    <Action
      title={`Edit the limits of ${name}`}
      verb="Save"
      command={commands.updateFn(name, flags)}
      invalid={problem}
      run={run}
    >
      <div class="field-pairs">
        {fields.map(({ label, unit, absent = '', scale, text }) => (
          <Field
            key={label}
            label={unit ? `${label} (${unit})` : label}
            value={text}
            placeholder={absent}
            inputMode={scale ? 'decimal' : 'numeric'}
          />
        ))}
      </div>
      <p>
        {restarts && 'Running instances are replaced. '}A later deploy overwrites the limits that
        its files or flags name.
      </p>
    </Action>
  )
}
