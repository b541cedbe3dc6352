/** The rest of `RedisRecords`, for a test that reads no range. */
export const noRanges = {
  keys(): never {
    throw new Error('this test reads no range')
  },
  refresh: () => undefined,
}
