/** The JWTs of IronFunctions: signed with a shared key, sent in `Authorization`. */

import { createSecretKey } from 'node:crypto'
import type Jwt from 'jsonwebtoken'
import type { HeaderReader } from '../http/server/request.ts'

/** The library's messages as IronFunctions worded them. */
const messages: Readonly<Record<string, string>> = {
  'jwt expired': 'token is expired',
  'jwt not active': 'token is not valid yet',
  'invalid signature': 'signature is invalid',
}

/** Returns why the request's token is rejected, or undefined if it is valid. */
export function jwtError(headers: HeaderReader, key: string): string | undefined {
  const token = headers.get('authorization')?.replace(/^bearer +/i, '')
  if (!token) return 'no token present in request'
  if (token.split('.').length !== 3) return 'token contains an invalid number of segments'
  // Loaded at first use: most servers never see a JWT.
  const jwt: typeof Jwt = require('jsonwebtoken')
  try {
    jwt.verify(token, createSecretKey(key, 'utf8'), { algorithms: ['HS256', 'HS384', 'HS512'] })
    return undefined
  } catch (error) {
    return messages[(error as Error).message] ?? 'Invalid token'
  }
}
