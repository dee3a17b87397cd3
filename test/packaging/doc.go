// Package packaging tests the SDKs and the client as a user gets them: as Go modules from a proxy,
// a wheel and an npm package. The projects in testdata are copied out of the checkout, and built
// in a network namespace with no route out.
package packaging
