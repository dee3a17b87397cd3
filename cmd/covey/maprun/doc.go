// Package maprun has what `covey map` keeps on the user's computer: it reads the inputs, saves the results, and
// records both in a journal, so that a run can be resumed. [client.Client.Map] makes the calls, and package cli prints.
//
// A crash at any moment can only cause a repeated call. A mistake of the user is a [project.InputError].
package maprun
