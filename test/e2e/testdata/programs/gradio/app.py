import gradio as gr
gr.Interface(lambda f: open(f).read().upper(), "file", "text", api_name="predict").launch()
