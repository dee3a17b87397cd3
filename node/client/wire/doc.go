// Package wire defines the JSON types, header names and error document of Covey's HTTP
// API. The server (node/api) and the client (node/client) share it so that they cannot
// drift apart. node/api/openapi.yaml is generated from these types and their comments; a tag
// enum lists the values of a string.
//
// It imports no other Covey package, so programs that use the client do not link the
// server.
package wire
