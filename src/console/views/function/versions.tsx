import { useSignal } from '@preact/signals'
import { shortImage } from '../../../base/format.ts'
import { checkStillCurrent } from '../../../cli/checks/still-current.ts'
import { describeVersionChanges } from '../../../model/deploys/version-changes.ts'
import type { WireFnMatch } from '../../../wire/functions.ts'
import type { RolloutStatus, WireVersion } from '../../../wire/versions.ts'
import { commands } from '../../lib/commands.ts'
import { none } from '../../lib/format.ts'
import { fnHref } from '../../lib/route.ts'
import { servedShares } from '../../lib/serving.ts'
import { api } from '../../state/api.ts'
import type { Attempt } from '../../state/attempt.ts'
import { useQuery } from '../../state/query.ts'
import { can } from '../../state/session.ts'
import { Badge, Bar, Button, Notice, Time } from '../../ui/basics.tsx'
import { Action, ask, openDialog } from '../../ui/dialog.tsx'
import { Card, Empty, Loaded } from '../../ui/layout.tsx'
import { type Column, Table } from '../../ui/table.tsx'

/** Gives all calls to one version. */
async function switchTo(attempt: Attempt, fn: WireFnMatch, version: number): Promise<string> {
  const input = { fn_id: fn.fn_id, body: { shares: { [version]: 100 } } }
  await attempt.change('PUT /fnd/v1/fns/:fn_id/traffic', input, 'running')
  await checkStillCurrent(attempt.client, { path: fn.function, fnId: fn.fn_id }, version)
  return `v${version} now gets all calls`
}

async function shift(
  attempt: Attempt,
  fn: WireFnMatch,
  shares: Record<string, number>,
): Promise<string> {
  const whole = Object.keys(shares).find(version => shares[version] === 100)
  if (whole !== undefined) return switchTo(attempt, fn, Number(whole))
  const input = { fn_id: fn.fn_id, body: { shares } }
  await attempt.change('PUT /fnd/v1/fns/:fn_id/traffic', input, 'stored')
  return 'The traffic is shifted'
}

function MakeCurrent({ fn, from, to }: { fn: WireFnMatch; from: WireVersion; to: WireVersion }) {
  const { version } = to
  const current = from.version
  const changes = describeVersionChanges(from, to)
  const isBack = version < current
  const verb = isBack ? 'Roll back' : 'Promote'
  const name = `${verb} ${isBack ? 'to ' : ''}v${version}`
  const shares = { [version]: 100 }
  const onClick = () =>
    ask({
      title: `${name}?`,
      verb,
      isDestructive: true,
      text:
        `All calls of ${fn.function} go to v${version}, with the code, config and limits that it ` +
        `had. Any traffic split ends, and v${current} gets no more calls.` +
        (changes.length > 0 ? ` Besides the code: ${changes.join('; ')}.` : '') +
        (to.warning ? ` ${to.warning.replace(/^w/, 'W')}.` : ''),
      command: isBack
        ? commands.rollBack(fn.function, version)
        : commands.traffic(fn.function, shares),
      run: attempt => switchTo(attempt, fn, version),
    })
  return (
    <Button label={name} onClick={onClick}>
      {verb}
    </Button>
  )
}

/** Gives all calls back to the current version. A canary is a newer version with a share. */
function EndSplit({
  fn,
  current,
  isCanary,
}: {
  fn: WireFnMatch
  current: number
  isCanary: boolean
}) {
  const verb = isCanary ? 'End canary' : 'End split'
  const shares = { [current]: 100 }
  const onClick = () =>
    ask({
      title: `End the ${isCanary ? 'canary' : 'traffic split'} of ${fn.function}?`,
      verb,
      text: `All calls go to the current version, v${current}. The others are kept, without a share.`,
      command: isCanary
        ? commands.rollBack(fn.function, current)
        : commands.traffic(fn.function, shares),
      run: attempt => switchTo(attempt, fn, current),
    })
  return <Button onClick={onClick}>{verb}</Button>
}

interface VersionsProps {
  fn: WireFnMatch
  rollout: RolloutStatus | undefined
}

export function SplitNotice({ fn, rollout }: VersionsProps) {
  const versions =
    useQuery(api('GET /fnd/v1/fns/:fn_id/versions', { fn_id: fn.fn_id })).data?.items ?? []
  if (!versions.some(one => !one.current && one.percent > 0)) return null
  const current = versions.find(one => one.current)?.version
  const shares = [...servedShares(versions, rollout)].map(
    ([version, percent]) => `${percent}% to v${version}${version === current ? ' (current)' : ''}`,
  )
  return (
    <Notice tone="info" title="Traffic is split:">
      {shares.join(', ')}. The charts count all versions together.{' '}
      <a href={fnHref(fn.function, { tab: 'versions' })}>See the versions</a>
    </Notice>
  )
}

function Role({ of, rollout }: { of: WireVersion; rollout: VersionsProps['rollout'] }) {
  const former = rollout?.state === 'warming' ? undefined : rollout?.serving_version
  if (of.version === former) return <Badge tone="good">Still serves</Badge>
  if (!of.current) return null
  if (former === undefined) return <Badge tone="info">Current</Badge>
  if (rollout?.state === 'failed') return <Badge tone="bad">Stored, but does not start</Badge>
  return <Badge tone="warn">Stored, and starting</Badge>
}

function columnsOf(
  { fn, rollout }: VersionsProps,
  versions: readonly WireVersion[],
): (Column<WireVersion> | false)[] {
  const from = versions.find(one => one.current)
  const shares = servedShares(versions, rollout)
  return [
    {
      title: 'Version',
      cell: one => (
        <span class="row">
          <strong>v{one.version}</strong> <Role of={one} rollout={rollout} />
        </span>
      ),
    },
    {
      title: 'Traffic',
      cell({ version }) {
        const percent = shares.get(version) ?? 0
        return (
          <span class="row">
            <Bar share={percent / 100} /> <span class={percent ? '' : 'muted'}>{percent}%</span>
          </span>
        )
      },
    },
    { title: 'Author', cell: one => one.author ?? none },
    {
      title: 'Commit',
      cell: one => <code>{one.commit?.replace(/^(.{7})[\da-f]*/, '$1') ?? none}</code>,
    },
    {
      title: 'Code',
      kind: 'minor',
      cell: one => (
        <code class="clip" title={one.image}>
          {shortImage(one.image)}
        </code>
      ),
    },
    { title: 'Deployed', cell: one => <Time at={one.created_at} /> },
    can('deploy') && {
      title: 'Actions',
      kind: 'actions',
      cell: one =>
        from !== undefined &&
        !one.current && (
          <>
            {one.percent > 0 && (
              <EndSplit fn={fn} current={from.version} isCanary={one.version > from.version} />
            )}
            <MakeCurrent fn={fn} from={from} to={one} />
          </>
        ),
    },
  ]
}

export function Versions({ fn, rollout }: VersionsProps) {
  const query = useQuery(api('GET /fnd/v1/fns/:fn_id/versions', { fn_id: fn.fn_id }))
  const versions = query.data?.items ?? []
  const current = versions.find(one => one.current)?.version ?? 0
  const openShift = () => openDialog(<Shift fn={fn} versions={versions} current={current} />)
  return (
    <Card
      title="Versions"
      actions={can('deploy') && versions[1] && <Button onClick={openShift}>Shift traffic</Button>}
    >
      <Loaded query={query}>
        {() => (
          <Table
            rows={versions}
            keyOf={one => one.version}
            columns={columnsOf({ fn, rollout }, versions)}
            empty={<Empty title="No versions" />}
          />
        )}
      </Loaded>
    </Card>
  )
}

function Shift(props: { fn: WireFnMatch; versions: readonly WireVersion[]; current: number }) {
  const { fn, versions, current } = props
  const others = versions.filter(one => !one.current)
  const texts = useSignal(Object.fromEntries(others.map(one => [one.version, String(one.percent)])))
  const given = Object.entries(texts.value)
    .map(([version, text]) => [version, Number(text)] as const)
    .filter(([, share]) => share > 0)
  const rest = given.reduce((left, [, share]) => left - share, 100)
  const shares = given.length === 0 ? { [current]: 100 } : Object.fromEntries(given)
  return (
    <Action
      title={`Shift the traffic of ${fn.function}`}
      verb="Shift traffic"
      command={commands.traffic(fn.function, shares)}
      invalid={rest < 0 ? `The shares add up to ${100 - rest}%.` : undefined}
      run={attempt => shift(attempt, fn, shares)}
    >
      <p>The current version gets the rest. A version with 100% becomes current.</p>
      {versions.map(({ version }) => (
        <div key={version} class="share">
          <strong>v{version}</strong>
          <Bar share={Math.max(0, version === current ? rest : (shares[version] ?? 0)) / 100} />
          {version === current ? (
            <output>{Math.max(0, rest)}</output>
          ) : (
            <input
              type="number"
              min={0}
              max={100}
              aria-label={`Percent for v${version}`}
              value={texts.value[version]}
              onInput={event => {
                texts.value = { ...texts.value, [version]: event.currentTarget.value }
              }}
            />
          )}
          %
        </div>
      ))}
    </Action>
  )
}
