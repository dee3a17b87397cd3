// Package trigger says what the definitions of sources and triggers mean for the event
// plane and for those who work events off: which queue belongs to which function, which
// records a trigger wants, what the function gets, and how often it is tried.
//
// It reads the control state's view and nothing else, so every node has the same answers
// without asking. What is expensive to make, such as a parsed pattern, is kept for as
// long as the definition stays.
package trigger
