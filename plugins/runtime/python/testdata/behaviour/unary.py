def handler(event):
    pass


def three(event, context, extra):
    pass
