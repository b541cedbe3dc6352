import { expect, test } from 'bun:test'
import { createCa } from '../../../src/cluster/join/certificates.ts'
import { makeProof, verifyProof } from '../../../src/cluster/recovery/proof.ts'

const own = await createCa('own', Date.now())
const proof = makeProof(own.key, 2, 1000)

test('a proof is valid only for the cluster whose CA signed it', async () => {
  expect(verifyProof(proof, own.certificate)).toEqual(proof)
  const sameNameCa = await createCa('own', Date.now())
  expect(verifyProof(proof, sameNameCa.certificate)).toBeUndefined()
})

test('altered or malformed input is invalid, and does not throw', () => {
  const signatures = ['', '!', 'AAAA', 'MAA=', proof.signature.slice(0, 40), 'A'.repeat(60_000), 7]
  const changed = [{ nodeId: 3 }, { atMs: 1 }, ...signatures.map(signature => ({ signature }))]
  for (const value of [null, undefined, 'x', [], ...changed.map(one => ({ ...proof, ...one }))]) {
    expect(verifyProof(value, own.certificate)).toBeUndefined()
  }
})
