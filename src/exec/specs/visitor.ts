/** How fnd addresses its own requests to a service, so that they look like a visitor's. Pure. */

export interface Origin {
  readonly scheme: string
  readonly host: string
}

export function visitorHeadersOf({ scheme, host }: Origin): [name: string, value: string][] {
  return [
    ['host', host],
    ['x-forwarded-proto', scheme],
    ['x-forwarded-host', host],
  ]
}
