import { isTrouble, serviceName } from '../../../model/services/state.ts'
import type { WireService } from '../../../wire/services.ts'
import { sentence } from '../../lib/format.ts'
import { useCluster } from '../../state/cluster.ts'
import { can } from '../../state/session.ts'
import { Notice, Time } from '../../ui/basics.tsx'

function hintOf({ hint = '' }: WireService): string {
  // The page has a button for this command.
  return sentence(can('deploy') && hint.includes(': fnd start ') ? '' : hint)
}

/** Names each process type that does not run and has a remedy. */
export function StateNotices({ fnId }: { fnId: string }) {
  const own = useCluster().services.filter(one => one.fn_id === fnId && one.hint !== undefined)
  return (
    <>
      {own.map(one => (
        <Notice
          key={one.type}
          tone={isTrouble(one) ? 'bad' : 'info'}
          title={`${serviceName(one)} is ${one.state}.`}
        >
          {sentence(one.reason)}
          {one.since && (
            <>
              {' '}
              (<Time at={one.since} />)
            </>
          )}
          . {hintOf(one)}
        </Notice>
      ))}
    </>
  )
}
