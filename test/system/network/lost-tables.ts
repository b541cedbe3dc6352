/** Prints how many tables the kernel has deleted that were created right after a refused one. */
import { jump } from '../../../src/linux/nftables/rules.ts'
import { hostTable } from '../../../src/network/host-rules.ts'
import { openTable } from '../../../src/network/open-table.ts'
import type { Redirect } from '../../../src/network/rulesets.ts'
import { Namespace } from './namespace.ts'

function refusedUnlessPlain(redirect: Redirect) {
  const definition = hostTable('fnd-test', 63, redirect)
  const chains = { ...definition.chains, invalid: { rules: [[jump('missing')]] } }
  return redirect === 'none' ? definition : { ...definition, chains }
}

let lost = 0
for (let round = 0; round < 40; round++) {
  using resources = new DisposableStack()
  using table = new Namespace(1, resources).enter(() => openTable(refusedUnlessPlain)).table
  await Bun.sleep(10)
  try {
    table.assign({}, [{ set: 'names', key: ['127.9.8.7'] }])
  } catch {
    lost += 1
  }
}
console.log(lost)
