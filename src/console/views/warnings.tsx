/** The warnings of `fnd status`, each with its remedy. */
import type { VNode } from 'preact'
import type { WireCluster } from '../../wire/operations/status.ts'
import { sentence } from '../lib/format.ts'
import { Badge } from '../ui/basics.tsx'

export function Warnings({ of }: { of: WireCluster['warnings'] }): VNode[] {
  return of.map(({ code, message, hint }, at) => (
    <div key={at} class="warning">
      <div class="grow">
        <p>{sentence(message)}</p>
        <Remedy hint={hint} />
      </div>
      <Badge>{code}</Badge>
    </div>
  ))
}

function Remedy({ hint }: { hint: string }): VNode {
  const [, text = hint, command] = /^(.*: )(fnd [^;(]*)$/.exec(hint) ?? []
  return (
    <p class="muted">
      {sentence(text)}
      {command && <code>{command}</code>}
    </p>
  )
}
