import azure.functions as func

app = func.FunctionApp()


@app.route(route="hello")
async def hello(req: func.HttpRequest) -> func.HttpResponse:
    return func.HttpResponse('{"ok":true}', mimetype="application/json")
