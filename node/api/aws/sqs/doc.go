// Package sqs serves queues by the API of Amazon SQS: what applications do with queues,
// in the JSON protocol and in the older one of forms and XML. Queues are made and deleted
// by Covey's own commands.
//
// A queue's URL is http://ADDRESS/APP/QUEUE; an account number of twelve digits in place
// of the app means the one that the access key is confined to, or "default". All
// operations need the scope invoke.
//
// A message that was received as often as its queue allows becomes a dead letter of the
// queue, where `covey dlq` finds it. One of more than 1 MiB becomes one as soon as
// somebody would receive it.
package sqs
