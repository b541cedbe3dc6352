/** Says where that which serves differs from that which is stored. */
import type { VNode } from 'preact'
import { progressOf } from '../../cli/outcome/rollouts.ts'
import type { RolloutStatus } from '../../wire/versions.ts'
import { sentence } from '../lib/format.ts'
import { href } from '../lib/route.ts'
import { useCluster } from '../state/cluster.ts'
import { Badge, Notice } from '../ui/basics.tsx'

function RolloutNotice({ of: rollout }: { of: RolloutStatus }): VNode {
  const { app, fn, failure, serving_version: version } = rollout
  const name = `${app}/${fn}`
  const former = version === undefined ? 'its former config and settings' : `v${version}`
  if (failure === undefined) {
    return (
      <Notice tone="info" title="A change is rolling out.">
        {progressOf(rollout)}. This page shows what is stored, which replaces {former}.
      </Notice>
    )
  }
  return (
    <Notice tone="bad" title={`The last change of ${name} has failed.`}>
      {sentence(failure.reason)}. It keeps running with {former}, and not with what is stored and
      shown here. Correct or undo the change, or restart it to try again.{' '}
      <a href={href(['logs'], { fn: name })}>Read its log</a>
    </Notice>
  )
}

export function RolloutNotices({ of = [] }: { of: readonly RolloutStatus[] | undefined }): VNode[] {
  return of
    .filter(one => one.state !== 'warming')
    .map(one => <RolloutNotice key={one.fn_id} of={one} />)
}

/** For a list. `name` is `app/function`, or that of a whole app. */
export function FailedChange({ name }: { name: string }): VNode | null {
  const hasFailed = useCluster().warnings.some(
    ({ code, subject }) => code === 'rollout-failed' && `${subject}/`.startsWith(`${name}/`),
  )
  return hasFailed ? <Badge tone="bad">Change failed</Badge> : null
}
