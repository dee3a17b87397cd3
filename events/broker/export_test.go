package broker

// OpenWithClock is OpenSingleNode with a custom clock.
var OpenSoloBy = openSingleNode
