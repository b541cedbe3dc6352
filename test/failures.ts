/** Turns the rejection of a promise into a value that a test can compare. */
import { expect } from 'bun:test'
import { FndError } from '../src/base/errors.ts'

export async function failureOf(promise: Promise<unknown>): Promise<FndError> {
  const error = await promise.then(
    () => undefined,
    cause => cause,
  )
  expect(error).toBeInstanceOf(FndError)
  return error as FndError
}

export function codeOf(promise: Promise<unknown>): Promise<string> {
  return promise.then(
    () => 'ok',
    error => (error instanceof FndError ? error.code : String(error)),
  )
}
