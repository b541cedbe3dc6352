import { findProduct } from './catalog.ts'

export default {
  fetch(request: Request): Response {
    const params = new URLSearchParams(request.headers.get('fnd-params') ?? '')
    const product = findProduct(params.get('id'))
    // A 4xx fails the call permanently. An exception or a 5xx would be retried.
    if (product === undefined) return new Response('no such product\n', { status: 404 })
    // A queued call can run twice, but keeps its id, so the id makes a safe order number.
    const order = request.headers.get('fn-call-id')
    console.log(`order ${order}: ${product.id}`)
    return Response.json({ order, total: `${product.price} ${process.env.CURRENCY}` })
  },
}
