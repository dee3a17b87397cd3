// Package maprun has what `covey map` keeps on the user's computer: it reads the inputs, saves the results, and
// records both in a journal, so that a run can be resumed. [client.Client.Map] makes the calls, and package cli prints.
//
// A crash at any moment can only cause a repeated call. A mistake of the user is a [project.InputError].
//
// # Terms
//
//   - A run is the name under which a map can be resumed.
//   - Its journal records the outcomes that the map has saved.
//   - To release a call is to delete its result and its dead letter, once its outcome is saved.
package maprun
