// Package bucket keeps objects: their content in the blob store, what is known of
// them as items of the bucket's space in the event plane. Writing or deleting an
// object and the record that tells of it are one transaction, so no change goes
// untold and none is told that did not happen.
//
// Content comes and goes as a stream of any size and is never held in memory whole.
// Small content lies in the item itself; larger content is cut into pieces, so that a
// node that has none of them can pass on the first byte before the last one is there.
// A copy shares the pieces of its source.
//
// Which buckets there are and who may use them is not known here.
package bucket
