import argon2 from 'argon2'
import bcrypt from 'bcrypt'
import { failure, sample } from './support/observe.js'

const salt = '$2b$04$abcdefghijklmnopqrstuu'
const cheap = { salt: Buffer.alloc(16, 1), memoryCost: 1024, timeCost: 2, parallelism: 1 }

export default sample({
  bcrypt: () =>
    Promise.all(['pässword', 'a\0b', 'x'.repeat(100)].map(one => bcrypt.hash(one, salt))),
  bcryptMismatch: async () => [await bcrypt.compare('other', await bcrypt.hash('password', salt))],
  bcryptInvalidSalt: () => failure(bcrypt.hash('password', 'salt'), error => error.message),
  argon2: () => argon2.hash('pässword', cheap),
  argon2Mismatch: async () => [await argon2.verify(await argon2.hash('password', cheap), 'other')],
  argon2ShortSalt: () =>
    failure(argon2.hash('a', { ...cheap, salt: Buffer.alloc(1) }), error => error.message),
})
