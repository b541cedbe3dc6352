/** Runs the process driver contract tests in the namespace sandbox. */
import { testProcessDriver } from '../../exec/process/process-contract.ts'

testProcessDriver('namespaces')
