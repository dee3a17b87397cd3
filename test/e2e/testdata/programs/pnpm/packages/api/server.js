require('express')().get('/', (_, res) => res.send(require('@acme/util').greet())).listen(3000);
