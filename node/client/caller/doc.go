// Package caller calls Covey functions from a Go program, with your own types as JSON.
//
//	c, err := caller.New(caller.Config{Addresses: addresses, Token: token})
//	charge := caller.NewFunction[Order, Payment](c, "charge")
//
//	payment, err := charge.Invoke(ctx, order)                        // now
//	call, err := charge.Submit(ctx, order, caller.WithDedup(order.ID)) // in the background
//	payment, err = charge.Wait(ctx, call.ID)
//
// A [Group] or a [Selection] counts, awaits, lists, cancels and redrives many calls. [NewQueue], [NewTable] and [NewBucket] reach an app's data.
//
// The client works as long as one node answers. It skips a node that has gone silent, and
// retries on another if that is safe. Everything is safe for concurrent use.
//
// In tests, use [Fake] instead of NewFunction.
package caller
