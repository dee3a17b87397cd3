minInstances: 3
