import { testProcessDriver } from './process-contract.ts'

testProcessDriver('process')
