import { FndError } from '../../base/errors.ts'
import { idForm } from '../../base/ids/ids.ts'
import { deployIdHeader, noDeployId } from '../../model/access.ts'

/**
 * The id of the lock that the request's deploy holds, which is the same for all of its requests.
 * Undefined for a client that takes no lock. Throws `FndError` if the id is malformed.
 */
export function deployIdOf(request: Pick<Request, 'headers'>): string | undefined {
  const id = request.headers.get(deployIdHeader) ?? undefined
  if (id === noDeployId) return undefined
  if (id === undefined || idForm.test(id)) return id
  const message = 'Fnd-Deploy-Id must be the id of a deploy lock'
  throw new FndError('invalid-field', { field: 'Fnd-Deploy-Id', message })
}
