to: world
