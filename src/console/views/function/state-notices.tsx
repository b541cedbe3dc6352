import { isTrouble, serviceName } from '../../../model/services/state.ts'
import { sentence } from '../../lib/format.ts'
import { useCluster } from '../../state/cluster.ts'
import { Notice, Time } from '../../ui/basics.tsx'

/** Names each process type that does not run and has a remedy. */
export function StateNotices({ fnId }: { fnId: string }) {
  const own = useCluster().services.filter(one => one.fn_id === fnId && one.hint !== undefined)
  return (
    <>
      {own.map(one => (
        <Notice
          key={one.type}
          tone={isTrouble(one) ? 'bad' : 'info'}
          title={`${serviceName(one)} is ${one.state}`}
        >
          {sentence(one.reason)} (<Time at={one.since} />
          ). {sentence(one.hint ?? '')}
        </Notice>
      ))}
    </>
  )
}
