// Package peernet connects the nodes of a cluster. A Mux serves all protocols on one port, over
// mutual TLS, and dials other nodes by their ID. It limits clients without a certificate, and
// routes around a broken link through a third node.
//
// The package does not know who is a member. The caller supplies the certificates and
// identifies their holders.
//
// A relay is a node that passes on a connection between two others. A detour is the time for which two nodes need
// one.
package peernet
