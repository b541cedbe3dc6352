/** Runs the process driver contract tests in the namespace sandbox. */
import { testProcessDriver } from '../../exec/process/process-contract.ts'

testProcessDriver('namespaces', 0)
testProcessDriver('namespaces', 2)
// Every test starts its own spares, which is too costly for `npm test`.
testProcessDriver('process', 2)
