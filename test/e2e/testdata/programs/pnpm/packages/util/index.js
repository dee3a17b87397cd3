exports.greet = () => 'back in ' + require('ms')(60000);
