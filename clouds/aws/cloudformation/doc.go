// Package cloudformation translates stacks of AWS SAM and CloudFormation into a covey.yaml. It reads
// only the file system that it is given, writes nothing, and needs no cluster.
//
// It loses nothing in silence. A template is a tree of nodes, and a node remembers that a translator has
// read it. At the end, every other node is reported, unless kinds.go lists it as safe to ignore. The same
// record settles doubts about access: a route with an unread node near it stays private, and a policy
// statement with one grants nothing.
//
// A value that only AWS or the user knows is a hole: a placeholder in a string, which survives Fn::Sub
// and Fn::Join. A hole never reaches the file. It becomes a secret or a required parameter.
//
// A stack is a template that each deploy translates. To waive a setting that Covey lacks is to name it, and deploy
// without it.
package cloudformation
