import { catalog, findProduct } from './catalog.ts'

export default {
  fetch(request: Request): Response {
    // The trigger is a prefix, so /t/shop/products/tea arrives as /tea.
    const { pathname } = new URL(request.url)
    if (pathname === '/') return Response.json(catalog)
    const product = findProduct(pathname.slice(1))
    if (product === undefined) return new Response('no such product\n', { status: 404 })
    return Response.json({ ...product, currency: process.env.CURRENCY })
  },
}
