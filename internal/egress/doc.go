// Package egress sends HTTP requests to addresses that users chose, without letting
// them reach what only this machine can reach: its own services, the private network, a
// cloud's metadata service.
//
// The check is made on the address that is connected to, after the name was resolved, so
// a name that resolves differently the second time gains nothing. Redirects are not
// followed and no proxy is asked.
package egress
