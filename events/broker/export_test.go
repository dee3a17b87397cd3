package broker

// OpenWithClock is OpenSingleNode with a custom clock.
var OpenWithClock = openSingleNode
