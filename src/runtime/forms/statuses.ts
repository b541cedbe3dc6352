/** Node's `Response` refuses a body with any other status, even an empty one. */
export function allowsBody(status: number): boolean {
  return status !== 204 && status !== 205 && status !== 304
}
