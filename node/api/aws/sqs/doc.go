// Package sqs serves queues through the Amazon SQS API, in both the JSON protocol and
// the older query protocol. It covers the messaging operations; queues are created and
// deleted with Covey's own commands.
//
// A queue's URL is http://ADDRESS/APP/QUEUE. A twelve-digit account number in place of
// APP selects the app that the access key is scoped to, or "default". All operations
// need the invoke scope, and PurgeQueue needs deploy.
//
// A message that reaches the queue's receive limit is dead-lettered; see `covey dlq`. A
// message over 1 MiB is dead-lettered on the first attempt to receive it.
package sqs
